using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node.Access;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Parts;

/// <summary>What a process says about its protection.</summary>
public sealed class SecurityWarningsTests
{
    [Fact]
    public void A_certificate_that_expires_comes_with_the_command_that_makes_it_anew()
    {
        using var certificates = new TestCertificates();
        var node = Warning(Credentials.FromFolder(certificates.Node("node:n1", "10.0.0.1", "kv1.example.com"), alsoPlain: false));
        Assert.StartsWith("node n1: its certificate expires on ", node.Text, StringComparison.Ordinal);
        Assert.Equal((StatusKinds.Certificate, "n1"), (node.Kind, node.Node));
        Assert.Equal("./flotilla cert node n1 kv1.example.com 10.0.0.1", node.Command);
        var router = Warning(Credentials.FromFolder(certificates.Node("router:r1", "kv.example.com"), alsoPlain: false));
        Assert.Equal("./flotilla cert router r1 kv.example.com", router.Command);
    }

    [Fact]
    public void A_CA_that_expires_is_named_in_words_that_are_the_same_at_each_node()
    {
        using var certificates = new TestCertificates();
        var warning = Warnings(certificates.NodeCredentials()).Last();
        Assert.StartsWith("the CA is valid only until ", warning.Text, StringComparison.Ordinal);
    }

    private static StatusProblem Warning(Credentials credentials) => Warnings(credentials).First();

    private static IEnumerable<StatusProblem> Warnings(Credentials credentials) =>
        SecurityWarnings.Of(new(new("n1"), IsRouter: false), credentials, new AuthOptions(AuthMode.On), access: null!);
}
