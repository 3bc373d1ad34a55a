using Flotilla.Contracts.Security;

namespace Flotilla.Cli.Certificates;

/// <summary>
/// Warns about tokens and keys of CAs that other users of the machine can read. They are used all the same, unlike the private keys of
/// certificates, since released versions take them.
/// </summary>
internal static class Secrets
{
    /// <summary>Warns about a file.</summary>
    /// <param name="shell">The command's shell.</param>
    /// <param name="path">The file; null for none.</param>
    /// <param name="what">What it holds.</param>
    /// <param name="always">Also if nobody sees the warning at once, because it is for a log. Scripts are spared.</param>
    public static void Check(Shell shell, string? path, string what, bool always = false)
    {
        if (path is not null && (always || shell.ErrIsTerminal) && SecretFile.Refusal(path, what) is { } refusal)
        {
            shell.Err.WriteLine($"flotilla: {refusal}");
        }
    }
}
