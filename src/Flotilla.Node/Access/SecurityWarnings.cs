using System.Security.Cryptography.X509Certificates;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;

namespace Flotilla.Node.Access;

/// <summary>What an operator should know about the protection of a process.</summary>
internal static class SecurityWarnings
{
    private const string AlternativeNames = "2.5.29.17"; // The OID of the X.509 extension "subject alternative name".
    private static readonly TimeSpan WarnBeforeExpiry = TimeSpan.FromDays(14);
    private static readonly TimeSpan WarnBeforeCaExpiry = TimeSpan.FromDays(60);

    /// <summary>The current security warnings of a process.</summary>
    /// <param name="who">The process.</param>
    /// <param name="credentials">Its certificate and trusted CAs; null without TLS.</param>
    /// <param name="auth">How it checks permissions.</param>
    /// <param name="access">The users and their permissions.</param>
    public static IEnumerable<StatusProblem> Of(ReportingProcess who, Credentials? credentials, AuthOptions auth, IAccess access)
    {
        if (auth is { Mode: AuthMode.On, MaxAge: { } maxAge } && access.AgeMs > maxAge.TotalMilliseconds)
        {
            yield return Warning(
                StatusKinds.StalePermissions,
                "it refuses users, because no majority confirms that its users and permissions are current (--rights-max-age): "
                    + "start the nodes that are missing, or flotilla recover with a node's certificate");
        }

        if (credentials?.Expires is { } expiry)
        {
            var timeLeft = expiry - Machine.Current.GetUtcNow();
            if (timeLeft < WarnBeforeExpiry)
            {
                var isValid = timeLeft > TimeSpan.Zero;

                var warning = Warning(
                    StatusKinds.Certificate,
                    $"its certificate {(isValid ? "expires" : "expired")} on {expiry.UtcDateTime:yyyy-MM-dd HH:mm} UTC"
                        + $"{(isValid ? "" : ", and others refuse it")}. Make a new one, and copy it to its machine",
                    RenewalCommand(credentials.Recent.Own?.TargetCertificate));
                yield return isValid ? warning : warning with { Level = StatusProblem.Bad };
            }
        }

        // All processes have the same CA. Identical wording lets the cluster's list of problems show the warning once.
        if (credentials?.Recent.AuthorityExpires is { } caExpiry && caExpiry - Machine.Current.GetUtcNow() < WarnBeforeCaExpiry)
        {
            yield return new(
                StatusProblem.Warning,
                $"the CA is valid only until {caExpiry.UtcDateTime:yyyy-MM-dd HH:mm} UTC. Replace it, and all certificates "
                    + "(docs/operate/security.md)")
            { Kind = StatusKinds.Certificate };
        }

        if (credentials?.Problem is { } problem)
        {
            yield return Warning(
                StatusKinds.Certificate, $"its certificate files can't be used now, so the earlier ones stay in use: {problem}");
        }

        if (credentials is { AlsoPlain: true })
        {
            yield return Warning(
                StatusKinds.Insecure,
                "it also accepts connections without TLS (--tls both), so its data is not protected: continue with --tls only");
        }

        if (auth.Mode == AuthMode.Log || (credentials is { AlsoPlain: false } && auth.Mode == AuthMode.Off))
        {
            yield return Warning(StatusKinds.Insecure, "it does not enforce authentication: continue with --auth on");
        }

        StatusProblem Warning(string kind, string what, string? command = null) =>
            new(StatusProblem.Warning, $"{who}: {what}", command) { Kind = kind, Node = who.Id.Value };
    }

    /// <summary>The command that makes the certificate anew, with the same names; null if another program made it.</summary>
    private static string? RenewalCommand(X509Certificate2? certificate)
    {
        if (certificate?.Extensions[AlternativeNames] is not { } extension
            || Identity.Of(certificate) is not { Kind: not IdentityKind.User } identity)
        {
            return null;
        }

        var names = new X509SubjectAlternativeNameExtension(extension.RawData);
        string[] hosts = [.. names.EnumerateDnsNames(), .. names.EnumerateIPAddresses().Select(static address => address.ToString())];
        return ShellLine.Flotilla(identity.Kind == IdentityKind.Node ? "cert node" : "cert router", [identity.Name, .. hosts]);
    }
}
