using System.Globalization;
using System.Text;

namespace Flotilla.Contracts;

/// <summary>
/// Builds the command lines that messages suggest, and that people paste into a shell. Arguments that somebody else has chosen, such as the
/// name of a node, are quoted, so that they never become a flag or shell syntax.
/// </summary>
internal static class ShellLine
{
    // The punctuation that needs no quotes.
    private const string SafePunctuation = "_@%+:,./-=";
    private const string SafePunctuationOnWindows = @"_+:./-\";

    // The characters that PowerShell or cmd interpret even within double quotes. PowerShell also ends a string at a typographic quote.
    private const string SyntaxInQuotes = "$`%\"\u201C\u201D\u201E";

    /// <summary>How to call this program in a shell: by the launcher script if it was built in a Git clone, else by its name.</summary>
    public static string Program { get; } = IsInClone(AppContext.BaseDirectory) ? Launcher : "flotilla";

    private static string Launcher => OperatingSystem.IsWindows() ? @".\flotilla.cmd" : "./flotilla";

    /// <summary>The command of this system that shows which process listens on a port.</summary>
    public static string WhoListens(int port)
    {
        if (OperatingSystem.IsWindows())
        {
            return $"netstat -ano | findstr :{port}";
        }

        return OperatingSystem.IsMacOS() ? $"lsof -i :{port}" : $"ss -ltnp 'sport = :{port}'";
    }

    /// <summary>A command of this program, as it is called here.</summary>
    /// <param name="command">The command with its flags, which is not quoted.</param>
    /// <param name="arguments">Untrusted arguments, which are quoted as necessary.</param>
    public static string Flotilla(string command, params IReadOnlyList<string> arguments) =>
        arguments.Count == 0 ? $"{Program} {command}" : Of($"{Program} {command}", arguments);

    /// <summary>A command and its arguments, which follow <c>--</c> if one looks like a flag.</summary>
    /// <param name="command">The command with its flags, which is not quoted.</param>
    /// <param name="arguments">Untrusted arguments, which are quoted as necessary.</param>
    public static string Of(string command, params IReadOnlyList<string> arguments)
    {
        var endOfFlags = arguments.Any(static word => word.StartsWith('-')) ? " --" : "";
        return $"{command}{endOfFlags} {string.Join(' ', arguments.Select(Word))}";
    }

    /// <summary>
    /// One word, quoted if it has to be. Control characters are escaped: a terminal would act on them, even within quotes.
    /// </summary>
    public static string Word(string word) => OperatingSystem.IsWindows() ? WindowsWord(word) : UnixWord(word);

    /// <summary>One word for PowerShell. The quotes are double ones, so that usual paths also work in <c>cmd</c>.</summary>
    internal static string WindowsWord(string word)
    {
        var isPlain = word.Length > 0 && word.All(static c => char.IsAsciiLetterOrDigit(c) || SafePunctuationOnWindows.Contains(c));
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

        // zsh expands a word that begins with "=" to the path of a command.
        var needsQuotes = word.Length == 0 || word[0] == '=' || !word.All(IsPlain);
        return needsQuotes ? $"'{word.Replace("'", "'\\''", StringComparison.Ordinal)}'" : word;
    }

    // The launcher script builds into src/Flotilla.Cli/bin/Release/net11.0, five levels below the root of the clone.
    private static bool IsInClone(string programFolder)
    {
        var root = Path.GetFullPath(Path.Combine(programFolder, "../../../../.."));
        return File.Exists(Path.Combine(root, "flotilla")) && File.Exists(Path.Combine(root, "Flotilla.slnx"));
    }

    private static bool IsPlain(char c) => char.IsAsciiLetterOrDigit(c) || SafePunctuation.Contains(c, StringComparison.Ordinal);

    private static string Escaped(Rune rune)
    {
        if (Rune.IsControl(rune))
        {
            var bytes = Encoding.UTF8.GetBytes(rune.ToString());
            return string.Concat(bytes.Select(static value => "\\x" + value.ToString("x2", CultureInfo.InvariantCulture)));
        }

        return rune.Value is '\'' or '\\' ? $"\\{rune}" : rune.ToString();
    }
}
