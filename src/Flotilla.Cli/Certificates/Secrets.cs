using Flotilla.Contracts.Security;

namespace Flotilla.Cli.Certificates;

/// <summary>
/// Warns about tokens and CA keys that other users of the machine can read. Unlike the private keys of certificates, such files are still
/// used, because earlier releases accept them.
/// </summary>
internal static class Secrets
{
    /// <summary>Warns if other users can read a file.</summary>
    /// <param name="shell">The command's shell.</param>
    /// <param name="path">The file; null for none.</param>
    /// <param name="what">What the file contains.</param>
    /// <param name="always">Warns even without a terminal, for output that goes to a log. Otherwise scripts get no warning.</param>
    public static void Check(Shell shell, string? path, string what, bool always = false)
    {
        if (path is not null && (always || shell.ErrIsTerminal) && SecretFile.Refusal(path, what) is { } refusal)
        {
            shell.Err.WriteLine($"flotilla: {refusal}");
        }
    }
}
