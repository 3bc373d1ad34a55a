using System.CommandLine;
using System.CommandLine.Help;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Output;

namespace Flotilla.Cli;

/// <summary>Prints help: the parser's text and the examples for one command, or all commands by subject for the program.</summary>
internal static class Help
{
    private const int LongestLine = 110;

    private const string Notes =
        "Settings: you can also set a flag --some-thing with the environment variable FLOTILLA_SOME_THING, or as \"some-thing\" in the "
            + "JSON file that --config names. Flags override environment variables, which override the file. "
            + "Arguments after -- are taken literally: flotilla put k -- -h\n\n"
            + "Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 version mismatch, 5 unavailable (nothing was written), 6 outcome "
            + "unknown (a write may or may not have happened).";

    /// <summary>Prints the help of one command, or of all.</summary>
    public static async Task WriteAsync(ParseResult parse, Shell shell, TextWriter to)
    {
        var width = Math.Min(LongestLine, shell.Width);
        await to.WriteLineAsync(parse.CommandResult.Command is CliCommand command ? Of(parse, command, width) : OfAll(width));
    }

    private static string Of(ParseResult parse, CliCommand command, int width)
    {
        using var text = new StringWriter { NewLine = "\n" };
        parse.InvocationConfiguration.Output = text;
        _ = new HelpAction { MaxWidth = width }.Invoke(parse);
        var lines = text.ToString().TrimEnd().Split('\n').Select(static line => line.TrimEnd());
        return string.Join('\n', lines) + $"\n\nExamples:\n{FormatExamples(command.Examples, width)}";
    }

    private static string OfAll(int width)
    {
        var groups = CommandList.Groups();
        var nameWidth = groups.SelectMany(static group => group.Commands).Max(static command => command.Name.Length);
        var text = new StringWriter { NewLine = "\n" };
        text.WriteLine("Flotilla: a sharded, strongly consistent key-value store.\n\nCommands:");
        foreach (var (title, commands) in groups)
        {
            text.WriteLine(title); // No blank lines, because programs that parse the list of commands stop at the first one.
            foreach (var command in commands)
            {
                var nameColumn = $"  {command.Name.PadRight(nameWidth)}  ";
                text.WriteLine(Prose.Wrap(nameColumn + FirstSentence(command.Description!), width, indent: nameColumn.Length));
            }
        }

        text.WriteLine("\nflotilla COMMAND --help shows its flags. Start with:");
        text.WriteLine(FormatExamples(
            [
                "flotilla dev", "starts three nodes and a router on this machine",
                "flotilla put hello world", "stores a value",
                "flotilla get hello", "reads it",
            ],
            width));
        text.Write($"\n{Prose.Wrap(Notes, width)}");

        // Messages name pages of the manual. The Debian package and the archive carry them.
        var manual = Path.GetFullPath("../../share/doc/flotilla/docs/README.md", AppContext.BaseDirectory);
        if (File.Exists(manual))
        {
            text.Write($"\n\nThe manual begins at {manual}");
        }

        return text.ToString();
    }

    /// <summary>Command lines with their effects, side by side if they fit.</summary>
    private static string FormatExamples(IReadOnlyList<string> examples, int width)
    {
        // The list alternates between a command line and its effect.
        var pairs = examples.Chunk(2).Select(static pair => (Command: pair[0], Effect: pair[1])).ToList();
        var commandWidth = pairs.Max(static pair => pair.Command.Length);
        var sideBySide = pairs.ConvertAll(pair => $"  {pair.Command.PadRight(commandWidth)}   {pair.Effect}");
        var fits = sideBySide.TrueForAll(line => line.Length <= width);
        return string.Join('\n', fits ? sideBySide : pairs.ConvertAll(static pair => $"  {pair.Command}\n      {pair.Effect}"));
    }

    private static string FirstSentence(string text) =>
        text.IndexOf(". ", StringComparison.Ordinal) is >= 0 and var end ? text[..end] : text.TrimEnd('.');
}
