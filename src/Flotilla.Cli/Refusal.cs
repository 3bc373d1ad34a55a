using System.CommandLine;
using System.CommandLine.Parsing;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli;

/// <summary>Explains an invalid command line. Names only the first error, because the others usually follow from it.</summary>
internal static class Refusal
{
    /// <summary>Our commands by their names in other stores.</summary>
    private static readonly Dictionary<string, string> CommandSynonyms = new(StringComparer.OrdinalIgnoreCase)
    {
        ["set"] = "put",
        ["delete"] = "del",
        ["remove"] = "del",
        ["rm"] = "del",
        ["list"] = "scan",
        ["ls"] = "scan",
        ["keys"] = "scan",
        ["import"] = "load",
        ["info"] = "status",
        ["members"] = "status",
        ["subscribe"] = "watch",
        ["server"] = "node",
        ["start"] = "dev",
    };

    /// <summary>Explains an unknown command.</summary>
    public static string NoCommand(string word, IReadOnlyCollection<string> commands)
    {
        var clause = CommandSynonyms.TryGetValue(word, out var ours) ? Suggestions.Clause(ours) : Suggestions.Clause(word, commands);
        return "there is no command " + $"'{word}'{clause}";
    }

    /// <summary>
    /// Explains a misspelt flag, which the parser takes for an argument; null if there is none. Text after <c>--</c> and the
    /// value of a put are never flags.
    /// </summary>
    public static string? MisspeltFlag(ParseResult parse, IReadOnlyList<string> typed)
    {
        var command = parse.CommandResult.Command;

        // Collect the words that the parser did not recognize as flags: the arguments, except for free text, and the words left over.
        // Free text, such as the value of a put, may look like a flag. It is exempt only if the command line has no other error.
        var freeText = parse.Errors.Count == 0 ? (command as CliCommand)?.FreeText : null;
        var nonFlags = command.Arguments.Where(argument => argument != freeText)
            .SelectMany(argument => parse.GetResult(argument)?.Tokens ?? [])
            .Select(static token => token.Value)
            .Concat(parse.UnmatchedTokens)
            .ToHashSet(StringComparer.Ordinal);
        var misspelt = typed.TakeWhile(static word => word != "--").FirstOrDefault(word => LooksLikeFlag(word) && nonFlags.Contains(word));
        if (misspelt is null)
        {
            return null;
        }

        var name = misspelt.Split('=', ':')[0]; // Without the value of --flag=value or --flag:value.
        var clause = Suggestions.Clause(name, FlagsOf(parse));
        return command.Arguments.Count == 0
            ? $"there is no flag '{name}'{clause}"
            : $"there is no flag '{name}'{(clause.Length > 0 ? clause : ".")} To use it as it stands, write -- before it";
    }

    /// <summary>Explains any other error.</summary>
    public static string Of(ParseResult parse)
    {
        var command = parse.CommandResult.Command;
        if (command.Options.FirstOrDefault(option => LacksValue(parse.GetResult(option))) is { } flag)
        {
            return $"{flag.Name} needs a value: {flag.HelpName}";
        }

        if (command.Arguments.FirstOrDefault(argument => LacksValue(parse.GetResult(argument), argument)) is { } missing)
        {
            return $"{missing.Name} is needed: {missing.Description}";
        }

        return parse.UnmatchedTokens is [var extra, ..] ? $"'{WithoutLogin(extra)}' is one word too many" : parse.Errors[0].Message;
    }

    /// <summary>Hides the user and password of a URL.</summary>
    public static string WithoutLogin(string word)
    {
        var schemeEnd = word.IndexOf("://", StringComparison.Ordinal);
        var loginEnd = word.LastIndexOf('@');
        return schemeEnd >= 0 && loginEnd > schemeEnd ? $"{word[..schemeEnd]}://…{word[loginEnd..]}" : word;
    }

    /// <summary>The names of all flags of the command.</summary>
    private static List<string> FlagsOf(ParseResult parse) =>
    [
        .. parse.CommandResult.Command.Options.Concat(parse.RootCommandResult.Command.Options.Where(static option => option.Recursive))
            .Where(static option => !option.Hidden)
            .Select(static option => option.Name),
    ];

    /// <summary>True for <c>--word</c> and <c>-w</c>, but not for a negative number.</summary>
    private static bool LooksLikeFlag(string word) =>
        word is ['-', '-', not '-', ..] || (word is ['-', var letter, ..] && char.IsAsciiLetter(letter));

    private static bool LacksValue(OptionResult? given) =>
        given is { Implicit: false, Tokens.Count: 0 } && given.Option.Arity.MinimumNumberOfValues > 0;

    private static bool LacksValue(ArgumentResult? given, Argument argument) =>
        (given?.Tokens.Count ?? 0) < argument.Arity.MinimumNumberOfValues;
}
