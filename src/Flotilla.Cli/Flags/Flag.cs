using System.CommandLine;
using System.CommandLine.Parsing;

namespace Flotilla.Cli.Flags;

/// <summary>
/// A setting from a flag, an environment variable <c>FLOTILLA_…</c> or the configuration file, in this order of precedence. The
/// parser only sees text, so an invalid value gives the same message wherever it was set.
/// </summary>
internal abstract class Flag(string name, string help, bool hidden)
{
    /// <summary>The flag's name, with its dashes.</summary>
    public string Name { get; } = name;

    /// <summary>The text that help shows.</summary>
    public string Help { get; } = help;

    /// <summary>True if help does not show it.</summary>
    public bool Hidden { get; } = hidden;

    /// <summary>
    /// Whether the flag is read only from the command line. A variable that is intended for another command could otherwise do harm, such
    /// as deleting records.
    /// </summary>
    public bool IsOnlyTyped { get; init; }

    /// <summary>The environment variable.</summary>
    public string EnvironmentName => "FLOTILLA_" + Name.TrimStart('-').Replace('-', '_').ToUpperInvariant();

    /// <summary>The name in a configuration file.</summary>
    public string FileName => Name.TrimStart('-');

    /// <summary>A new parser option for this flag. Values are looked up by name, so one flag can serve many parsers.</summary>
    public abstract Option MakeOption();

    /// <summary>The text on the command line, or null.</summary>
    public abstract string? TextGiven(ParseResult parse);

    /// <summary>Throws <see cref="UsageException"/> if the text is invalid; the message says where it was set.</summary>
    public abstract void Check(string text, string source);
}

/// <summary>Reads a setting from text. If the text is invalid, says what was expected.</summary>
internal delegate bool Reader<T>(string text, out T value, out string expected);

/// <summary>A setting with a value.</summary>
/// <param name="name">With dashes.</param>
/// <param name="valueName">The value's name in help.</param>
/// <param name="help">One or two sentences; help adds the default.</param>
/// <param name="read">Reads the value.</param>
/// <param name="standard">The default as text, or null if there is none.</param>
/// <param name="hidden">True if help does not show it.</param>
internal sealed class Flag<T>(string name, string valueName, string help, Reader<T> read, string? standard = null, bool hidden = false)
    : Flag(name, help, hidden)
{
    /// <summary>The default as text, or null.</summary>
    public string? Standard { get; } = standard;

    /// <summary>May be given several times; the values are joined with commas.</summary>
    public bool Repeatable { get; init; }

    /// <summary>The value of the flag when it stands alone; null (the default) if it needs a value.</summary>
    public string? Alone { get; init; }

    /// <summary>Also accepts the flag with one dash, as Go programs do.</summary>
    public bool OneDash { get; init; }

    /// <inheritdoc/>
    public override Option MakeOption() => new Option<string[]>(Name, OneDash ? [Name[1..]] : [])
    {
        HelpName = valueName,
        Description = string.IsNullOrEmpty(Standard) ? Help : $"{Help} [default: {Standard.Replace(",", ", ", StringComparison.Ordinal)}]",
        Hidden = Hidden,
        Arity = Alone is null ? ArgumentArity.OneOrMore : ArgumentArity.ZeroOrMore,
        AllowMultipleArgumentsPerToken = false,
    };

    /// <inheritdoc/>
    public override void Check(string text, string source) => _ = Read(text, source);

    /// <summary>Reads the text. Throws <see cref="UsageException"/> if it is invalid; the message says where it was set.</summary>
    public T Read(string text, string source) =>
        read(text, out var value, out var expected) ? value
            : throw new UsageException($"{source}: {expected}, not '{Refusal.WithoutLogin(text)}'");

    /// <inheritdoc/>
    public override string? TextGiven(ParseResult parse)
    {
        var values = parse.GetResult(Name) is OptionResult { Implicit: false } found ? found.GetValueOrDefault<string[]>() : null;
        return values switch
        {
            null => null,
            { Length: 0 } => Alone,
            { Length: > 1 } when !Repeatable => throw new UsageException($"{Name} is given {values.Length} times: give it once"),
            _ => string.Join(',', values),
        };
    }
}

/// <summary>A setting that is on or off. As a flag it takes no value.</summary>
internal sealed class Toggle(string name, string help, bool hidden = false) : Flag(name, help, hidden)
{
    /// <inheritdoc/>
    public override Option MakeOption() => new Option<bool>(Name) { Description = Help, Hidden = Hidden, Arity = ArgumentArity.Zero };

    /// <inheritdoc/>
    public override string? TextGiven(ParseResult parse) => parse.GetResult(Name) is OptionResult { Implicit: false } ? "on" : null;

    /// <inheritdoc/>
    public override void Check(string text, string source) => _ = Read(text, source);

    /// <summary>Reads the text. Throws <see cref="UsageException"/> if it is invalid; the message says where it was set.</summary>
    public static bool Read(string text, string source) =>
        Readers.OnOff(text, out var on, out var expected) ? on : throw new UsageException($"{source}: {expected}, not '{text}'");
}
