using Flotilla.Cli.Certificates;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Cli.Commands;

/// <summary>Flags for clusters with TLS and users. Secrets are in files: other users of the machine can read command lines.</summary>
internal static class AuthFlags
{
    private static readonly Flag<string> Authorities = new(
        "--ca", "FILE", "The cluster's CA certificate (ca.crt) [default with https: the CAs that this machine trusts]", Readers.SomeText);
    private static readonly Flag<string> Certificate = new(
        "--cert", "FILE", "Client certificate to authenticate with. The private key must be in the same file, or in a .key file next to it",
        Readers.SomeText);
    private static readonly Flag<string> Token = new(
        "--token-file", "FILE", "File that contains the token to authenticate with", Readers.SomeText);

    /// <summary>All flags for TLS and authentication.</summary>
    public static IReadOnlyList<Flag> Flags { get; } = [Authorities, Certificate, Token];

    /// <summary>Reads the files. Returns null for connections without TLS and without a token.</summary>
    /// <param name="invocation">The command's invocation.</param>
    /// <param name="endpoints">The addresses that the user gave.</param>
    /// <param name="isHttps">An address began with <c>https://</c>.</param>
    public static Credentials? Read(Invocation invocation, IEnumerable<HostPort> endpoints, bool isHttps)
    {
        var ca = invocation.TryGet(Authorities, out var file) ? file : null;
        var certificate = invocation.TryGet(Certificate, out file) ? file : null;
        var token = invocation.TryGet(Token, out file) ? file : null;
        try
        {
            Credentials? credentials = null;
            if (isHttps || ca is not null || certificate is not null)
            {
                credentials = Credentials.FromFiles(ca, certificate, token);
            }
            else if (token is not null)
            {
                credentials = Credentials.FromToken(token);
            }

            var remoteEndpoints = endpoints.Where(static endpoint => !endpoint.IsLoopback).ToArray();
            if (credentials is { IsPlain: true } && remoteEndpoints is [var remote, ..])
            {
                throw new UsageException(
                    $"{Token.Name}: without TLS, others could read the token on its way to {remote}. "
                    + $"Give the cluster's CA with {Authorities.Name}, or an address with https://");
            }

            Secrets.Check(invocation.Shell, token, "token");
            credentials?.Complain = problem => invocation.Shell.Err.WriteLine($"flotilla: {problem}");
            return credentials;
        }
        catch (CredentialsException problem)
        {
            throw new UsageException(problem.Message);
        }
    }
}
