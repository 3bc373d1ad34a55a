using System.Globalization;
using System.Text;

namespace Flotilla.Contracts;

/// <summary>
/// Builds the command lines that messages suggest, and that people paste into a shell. Arguments that somebody else has chosen, such as the
/// name of a node, are quoted, so that they never become a flag or shell syntax.
/// </summary>
internal static class ShellLine
{
    private const string Plain = "_@%+:,./-=";
    private const string PlainOnWindows = @"_+:./-\";

    // PowerShell also ends a string at a typographic quote.
    private const string SyntaxInQuotes = "$`%\"\u201C\u201D\u201E";

    /// <summary>How to call this program in a shell: by the script of the clone that it was built in, or by its name.</summary>
    public static string Program { get; } = IsInClone(AppContext.BaseDirectory) ? Launcher : "flotilla";

    private static string Launcher => OperatingSystem.IsWindows() ? @".\flotilla.cmd" : "./flotilla";

    /// <summary>The command of this system that shows which process listens on a port.</summary>
    public static string WhoListens(int port) =>
        OperatingSystem.IsWindows() ? $"netstat -ano | findstr :{port}"
        : OperatingSystem.IsMacOS() ? $"lsof -i :{port}"
        : $"ss -ltnp 'sport = :{port}'";

    /// <summary>A command of this program, as it is called here.</summary>
    /// <param name="command">The command with its flags, as it stands.</param>
    /// <param name="arguments">What somebody has chosen.</param>
    public static string Flotilla(string command, params IReadOnlyList<string> arguments) =>
        arguments.Count == 0 ? $"{Program} {command}" : Of($"{Program} {command}", arguments);

    /// <summary>A command and its arguments, which follow <c>--</c> if one looks like a flag.</summary>
    /// <param name="command">The command with its flags, as it stands.</param>
    /// <param name="arguments">What somebody has chosen.</param>
    public static string Of(string command, params IReadOnlyList<string> arguments)
    {
        var end = arguments.Any(static word => word.StartsWith('-')) ? " --" : "";
        return $"{command}{end} {string.Join(' ', arguments.Select(Word))}";
    }

    /// <summary>
    /// One word, quoted if it has to be. Control characters are escaped: a terminal would carry them out, even within quotes.
    /// </summary>
    public static string Word(string word) => OperatingSystem.IsWindows() ? WindowsWord(word) : UnixWord(word);

    /// <summary>One word for PowerShell. The quotes are double ones, so that usual paths also work in <c>cmd</c>.</summary>
    internal static string WindowsWord(string word)
    {
        var isPlain = word.Length > 0 && word.All(static c => char.IsAsciiLetterOrDigit(c) || PlainOnWindows.Contains(c));
        return isPlain ? word : $"\"{string.Concat(word.Select(EscapedOnWindows))}\"";
    }

    private static string EscapedOnWindows(char c) => char.IsControl(c) || SyntaxInQuotes.Contains(c) ? $"$([char]{(int)c})" : $"{c}";

    private static string UnixWord(string word)
    {
        if (word.Any(char.IsControl))
        {
            // Only the quotes $'...' allow escape sequences.
            return $"$'{string.Concat(word.EnumerateRunes().Select(Escaped))}'";
        }

        var needsQuotes = word.Length == 0 || word[0] == '=' || !word.All(IsPlain);
        return needsQuotes ? $"'{word.Replace("'", "'\\''", StringComparison.Ordinal)}'" : word;
    }

    // The script builds into src/Flotilla.Cli/bin/Release/net10.0.
    private static bool IsInClone(string built) =>
        Path.GetFullPath(Path.Combine(built, "../../../../..")) is var root
        && File.Exists(Path.Combine(root, "flotilla")) && File.Exists(Path.Combine(root, "Flotilla.slnx"));

    private static bool IsPlain(char c) => char.IsAsciiLetterOrDigit(c) || Plain.Contains(c, StringComparison.Ordinal);

    private static string Escaped(Rune rune)
    {
        if (Rune.IsControl(rune))
        {
            var bytes = Encoding.UTF8.GetBytes(rune.ToString());
            return string.Concat(bytes.Select(static one => "\\x" + one.ToString("x2", CultureInfo.InvariantCulture)));
        }

        return rune.Value is '\'' or '\\' ? $"\\{rune}" : rune.ToString();
    }
}
