using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Machines.Real;

namespace Flotilla.Cli.Commands;

/// <summary>
/// One run of a command, with the values from the command line, the environment and the configuration file. A setting is "given" if any of
/// these three has it, and "typed" if it is on the command line.
/// </summary>
internal sealed class Invocation
{
    private readonly ParseResult _parse;
    private readonly ConfigFile? _file;
    private readonly IReadOnlyCollection<Flag> _flagsOfAllCommands;

    /// <summary>Reads the configuration file, if there is one.</summary>
    public Invocation(ParseResult parse, Shell shell, IReadOnlyList<string> arguments, IReadOnlyCollection<Flag> known)
    {
        _parse = parse;
        Shell = shell;
        EndsFlags = arguments.Contains("--", StringComparer.Ordinal);
        if (Find(CommonFlags.Config) is { Text: var path })
        {
            _file = ConfigFile.Read(path, known.Select(static flag => flag.FileName).Distinct(StringComparer.Ordinal));
        }

        _flagsOfAllCommands = known;
    }

    /// <summary>The command's input, output and environment.</summary>
    public Shell Shell { get; }

    /// <summary>The name of the command.</summary>
    public string CommandName => _parse.CommandResult.Command.Name;

    /// <summary>True if the command line has <c>--</c>: the text after it is taken literally.</summary>
    public bool EndsFlags { get; }

    /// <summary>Creates an invocation with the same flags, but another shell.</summary>
    public Invocation In(Shell shell) => new(_parse, shell, [], _flagsOfAllCommands);

    /// <summary>The value of an argument.</summary>
    public T? Argument<T>(Argument<T> argument) => _parse.GetValue(argument);

    /// <summary>The value from flag, environment, file or default. There must be one.</summary>
    public T Get<T>(Flag<T> flag) => TryGet(flag, out var value) ? value
        : throw new UsageException(
            $"{flag.Name} is needed: {flag.Help} (also as {flag.EnvironmentName} or \"{flag.FileName}\" in a --config file)");

    /// <summary>The value, if it is set or has a default.</summary>
    public bool TryGet<T>(Flag<T> flag, out T value)
    {
        if (Find(flag) is { } found)
        {
            value = flag.Read(found.Text, found.Source);
            return true;
        }

        value = flag.Standard is null ? default! : flag.Read(flag.Standard, flag.Name);
        return flag.Standard is not null;
    }

    /// <summary>True if the setting is given anywhere, and not only by its default.</summary>
    public bool Has<T>(Flag<T> flag) => Find(flag) is not null;

    /// <summary>The text that was given for the setting, or null.</summary>
    public string? WrittenAnywhere(Flag flag) => Find(flag)?.Text;

    /// <summary>The flags among these that are on the command line, as words for a shell.</summary>
    public string Typed(IEnumerable<Flag> flags) => string.Concat(
        flags.Select(flag => flag.TextGiven(_parse) is { } text ? $" {flag.Name} {ShellLine.Word(text)}" : ""));

    /// <summary>
    /// True if the flag is on the command line. Use this to refuse a flag: a variable or file may have been meant for another command.
    /// </summary>
    public bool IsTyped(Flag flag) => flag.TextGiven(_parse) is not null;

    /// <summary>True if the toggle is on.</summary>
    public bool Get(Toggle flag) => Find(flag) is var (text, source) && Toggle.Read(text, source);

    /// <summary>
    /// Checks every flag that is given, even if the command would not use it. Throws <see cref="UsageException"/> for the first
    /// invalid value.
    /// </summary>
    public void Check(IEnumerable<Flag> flags)
    {
        foreach (var flag in flags)
        {
            if (Find(flag) is var (text, source))
            {
                flag.Check(text, source);
            }
        }
    }

    /// <summary>
    /// Reports <c>FLOTILLA_…</c> variables that match no setting. A server without data refuses to start with a misspelt one, because it
    /// might bootstrap a separate cluster. A server with data starts anyway, as it did in earlier releases.
    /// </summary>
    public void CheckVariables(bool hasData)
    {
        string[] knownVariables = [.. _flagsOfAllCommands.Select(static flag => flag.EnvironmentName), Pollers.Variable];
        foreach (var (name, suggestion) in Shell.Env.Unknown(knownVariables))
        {
            var clause = suggestion is null ? "" : Suggestions.Clause(suggestion);
            var isProbablyMisspelt = suggestion is not null && Shell.Env.Find(suggestion) is null;
            if (isProbablyMisspelt && !hasData)
            {
                throw new UsageException($"there is no setting {name}{clause}");
            }

            Shell.Err.WriteLine($"flotilla: {name} has no effect, since there is no such setting{clause}");
        }
    }

    /// <summary>
    /// Warns about a setting that does not have its apparent effect. The command continues, as it did in earlier releases.
    /// </summary>
    public void Warn(string text) => Shell.Err.WriteLine($"flotilla: warning: {text}");

    /// <summary>Warns of each of these flags that is given, since it has no effect without what is <paramref name="needed"/>.</summary>
    public void WarnOfUnused(IEnumerable<Flag> flags, string needed)
    {
        foreach (var (_, source) in flags.Select(Find).OfType<(string, string)>())
        {
            Warn($"{source} has no effect without {needed}");
        }
    }

    /// <summary>
    /// The text of a setting, and its source for messages. The command line overrides the environment, which overrides the file. Null if
    /// the setting is not given.
    /// </summary>
    private (string Text, string Source)? Find(Flag flag)
    {
        if (flag.TextGiven(_parse) is { } typed)
        {
            return (typed, flag.Name);
        }

        if (flag.IsOnlyTyped)
        {
            return null;
        }

        if (Shell.Env.Find(flag.EnvironmentName) is { } variable)
        {
            ExactText.Check(variable, ExactText.Environment);
            return (variable, flag.EnvironmentName);
        }

        return _file?.Find(flag.FileName) is { } setting ? (setting, $"\"{flag.FileName}\" in {_file.Path}") : null;
    }
}
