namespace Flotilla.Cli.Commands;

/// <summary>
/// Asks the operator to confirm an action that can't be undone. A script that neither answers nor passes <c>--yes</c> changes nothing.
/// </summary>
internal static class Consent
{
    /// <summary>Asks, and waits for <c>yes</c> on standard input.</summary>
    /// <param name="shell">Whom to ask.</param>
    /// <param name="question">The question, or nothing.</param>
    /// <param name="otherwise">What to say after any other answer.</param>
    public static async Task<bool> AskAsync(Shell shell, string question, string otherwise)
    {
        await shell.Err.WriteAsync($"{question}Type yes to continue: ");
        await shell.Err.FlushAsync(shell.Stop);
        using var input = new StreamReader(shell.StdIn());
        if (string.Equals((await input.ReadLineAsync(shell.Stop))?.Trim(), "yes", StringComparison.OrdinalIgnoreCase))
        {
            return true;
        }

        await shell.Err.WriteLineAsync(otherwise);
        return false;
    }
}
