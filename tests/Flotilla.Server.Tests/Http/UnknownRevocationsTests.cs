using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Node.Access;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Testing;

namespace Flotilla.Server.Tests.Http;

/// <summary>A process that has not learned which certificates are revoked.</summary>
public sealed class UnknownRevocationsTests
{
    [Theory, InlineData("n1", 1, true), InlineData("n1", -1, false), InlineData("n3", 1, false)]
    public void Only_its_own_certificate_counts_however_long_that_lasts(string name, int madeInWeeks, bool counts)
    {
        using var certificates = new TestCertificates();
        var access = new FakeAccess();
        access.State = access.State with { IsKnown = false };
        var authorizer = access.Authorizer();
        access.Clock.Now += TimeSpan.FromHours(1);
        var security = new ConnectionSecurity(certificates.NodeCredentials("node:n1"), DateTimeOffset.UtcNow.AddDays(7 * madeInWeeks))
        {
            IsTls = true,
            Identity = new Identity(IdentityKind.Node, name),
        };
        AuthCode? expected = counts ? null : AuthCode.Unknown;
        Assert.Equal(expected, authorizer.Check(authorizer.Identify(null, security, null, null), PermissionKind.Operate, "recover")?.Code);
        Assert.Equal(expected, authorizer.Check(authorizer.Identify(null, security, null, null), isWrite: false, "k"u8, "get")?.Code);

        access.State = access.State with { IsKnown = true };
        Assert.Null(authorizer.Check(authorizer.Identify(null, security, null, null), PermissionKind.Operate, "recover"));
    }
}
