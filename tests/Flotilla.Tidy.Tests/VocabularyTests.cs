using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>
/// Names, comments, messages and the manual use the terms of the field, because readers know these terms and search for them.
/// </summary>
public sealed partial class VocabularyTests
{
    /// <summary>Words that have no use anywhere in the repository, with the terms to use instead.</summary>
    private static readonly PrivateWord[] Everywhere =
    [
        new("patience", "timeout"),
        new("stir(s|red)?", "wake"),
        new("kick(s|ed)?", "flush, wake"),
        new("reluctan(t|ce)", "avoids leadership"),
        new("lateness", "event loop lag"),
        new("spoil[ts]?", "aborted"),
        new("(shard|cluster|node|peer) look", "info"),
        new("look async", "tick"),
        new("(lock|transaction) line|script lines", "queue"),
        new("(disk|clock|strain) watch", "monitor"),
        new("in good order|orderly", "graceful"),
        new("mend(s|ed|ing)?", "fix, repair, heal"),
        new("memory for data", "working memory"),
        new("processor time", "CPU time"),
        new("(stands?|stood|standing) still", "pauses, stalls"),
        new("sign(s|ed|ing)? in", "authenticate"),
        new("dark zone", "a zone that is down"),
        new("lone client", "a single client"),
        new("quiet machine", "an idle machine"),
        new("earlier programs", "compatibility commands"),
    ];

    /// <summary>Words that the code also has in their everyday meaning or in released names, but that prose for users avoids.</summary>
    private static readonly PrivateWord[] InProse =
    [
        new("rights", "permissions"),
        new("(?<!makes? )room", "free space, capacity"),
        new("cut off", "partitioned"),
        new("processors?", "CPU, core"),
        new("pace[ds]?", "throttle, rate limit"),
        new("1 in 100", "p99, 1 %"),
    ];

    /// <summary>Names that releases have published, and parts of Redis replies, which all replicas must word alike.</summary>
    private static readonly string[] ReleasedNames =
    [
        "RefusedPatience", "flotilla_lateness_seconds", "--rights-max-age", "\\\"rights\\\"",
        "has not made room in time", "no room for its writes",
    ];

    [GeneratedRegex("(?<=[a-z])(?=[A-Z])|_")]
    private static partial Regex BetweenWordsOfName();

    [GeneratedRegex(@"```.*?```|`[^`]*`|\]\([^)]*\)", RegexOptions.Singleline)]
    private static partial Regex CodeOrLinkTarget();

    // Comments are matched too, so that a quotation mark in one does not begin a string.
    [GeneratedRegex("""//.*|(?<literal>"(?:[^"\\\n]|\\.)*")""")]
    private static partial Regex CommentOrLiteral();

    // An interpolated string may read a released property, such as user.Rights.
    [GeneratedRegex(@"\.[A-Z]\w*")]
    private static partial Regex MemberAccess();

    [Fact]
    public void No_file_has_a_private_word() =>
        Findings.None(
            Repository.Files
                .Where(static file => !file.Path.EndsWith($"/{nameof(VocabularyTests)}.cs", StringComparison.Ordinal))
                .SelectMany(static file => Find(Everywhere, WithNamesAsWords(file))),
            "Use the term of the field:");

    [Fact]
    public void The_prose_of_the_manual_has_no_private_word() =>
        Findings.None(
            Repository.Files
                .Where(static file => file.Extension == ".md" && (file.IsUnder("docs") || !file.Path.Contains('/')))
                .SelectMany(static file => Find(InProse, ProseOf(file))),
            "Use the term of the field, or put a released name in backticks:");

    [Fact]
    public void No_message_has_a_private_word() =>
        Findings.None(
            Repository.CSharp.Where(static file => file.IsUnder("src")).SelectMany(static file => Find(InProse, MessagesOf(file))),
            "Use the term of the field:");

    [Theory]
    [InlineData("private readonly TimeSpan _patience;", true)]
    [InlineData("const int MaxPatienceMs = 5;", true)]
    [InlineData("class LockLine", true)]
    [InlineData("void A_node_stops_in_good_order()", true)]
    [InlineData("// It stops in good\n    // order.", true)]
    [InlineData("\"It stops in good \"\n    + \"order.\"", true)]
    [InlineData("options.RefusedPatience", false)]
    [InlineData("We recommend a sidekick.", false)]
    public void Private_words_are_found_in_names_and_across_lines(string text, bool isFound) =>
        Assert.Equal(isFound, Find(Everywhere, WithNamesAsWords(new SourceFile("Sample.cs", text))).Any());

    private static string WithoutReleasedNames(string text) =>
        ReleasedNames.Aggregate(text, static (rest, name) => rest.Replace(name, "", StringComparison.Ordinal));

    private static SourceFile WithNamesAsWords(SourceFile file) =>
        file with { Text = BetweenWordsOfName().Replace(WithoutReleasedNames(file.Text), " ") };

    // A literal without a space is the name of a field, a flag or an event, and not a message.
    private static SourceFile MessagesOf(SourceFile source)
    {
        var lines = WithoutReleasedNames(source.Text).Split('\n').Select(static line => string.Concat(
            CommentOrLiteral().Matches(line)
                .Select(static match => MemberAccess().Replace(match.Groups["literal"].Value, ""))
                .Where(static literal => literal.Contains(' '))));
        return source with { Text = string.Join('\n', lines) };
    }

    // The line breaks stay, so that a finding has the number of its line.
    private static SourceFile ProseOf(SourceFile page) =>
        page with { Text = CodeOrLinkTarget().Replace(page.Text, static code => new string('\n', code.ValueSpan.Count('\n'))) };

    private static IEnumerable<string> Find(PrivateWord[] words, SourceFile file) =>
        from word in words
        from match in word.Pattern.Matches(file.Text)
        select $"{file.Path}:{file.LineAt(match.Index)}: \"{match.Value}\" instead of {word.Term}";

    private sealed class PrivateWord(string pattern, string term)
    {
        // A phrase may continue on the next line of a paragraph, a comment or a string.
        private const string Space = """(?: |[ "]*\n[ /#+$"]*)""";

        public Regex Pattern { get; } = new(
            $@"\b(?:{pattern.Replace(" ", Space, StringComparison.Ordinal)})\b",
            RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.Compiled,
            TimeSpan.FromMinutes(1));

        public string Term => term;
    }
}
