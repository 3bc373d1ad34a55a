using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>The folders of <c>Flotilla.Shards</c> are layers, in the order of the drawing in docs/internals/architecture.md.</summary>
public sealed partial class ShardLayerTests
{
    private const string Shards = "src/Flotilla.Shards/";
    private const string Loose = "";

    private static readonly SourceFile[] Files =
        [.. Repository.CSharp.Where(static file => file.Path.StartsWith(Shards, StringComparison.Ordinal))];

    private static readonly string[] TopToBottom =
    [
        Loose,
        .. Drawing().Match(Repository.Find("docs/internals/architecture.md")!.Text).Groups[1].Captures.Select(static row => row.Value),
    ];

    [Fact]
    public void The_drawing_has_every_folder() => Assert.Equal(
        Files.Select(LayerOf).Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal), TopToBottom.Order(StringComparer.Ordinal));

    [Fact]
    public void No_folder_uses_one_above_it()
    {
        var wrong = new List<string>();
        foreach (var (place, upper) in TopToBottom.Index())
        {
            var use = UseOf(upper);
            wrong.AddRange(Files
                .Where(file => Array.IndexOf(TopToBottom, LayerOf(file)) > place)
                .SelectMany(file => use.Matches(CodeOf(file.Text)).Select(used => $"{file.Path} uses {used.Value}")));
        }

        Findings.None(wrong, "Move what is shared down, or hand it in as an interface of the lower folder:");
    }

    [Theory]
    [InlineData("Apply", "using Flotilla.Shards.Apply;", true)]
    [InlineData("Apply", "    Apply.EntryRun run;", true)]
    [InlineData("Drivers", "    Drivers.Moves.MoveHost host;", true)]
    [InlineData("State", "    var runs = State.IsRunning;", false)]
    [InlineData(Loose, "    Replica replica;", true)]
    [InlineData(Loose, "    var text = \"Replica\"; // See Replica.", false)]
    public void A_layer_is_used_by_a_using_or_by_a_name(string layer, string source, bool isUsed) =>
        Assert.Equal(isUsed, UseOf(layer).IsMatch(CodeOf(source)));

    private static string LayerOf(SourceFile file) => file.Path[Shards.Length..].Split('/') is [var folder, _, ..] ? folder : Loose;

    private static string CodeOf(string source) => TextOrComment().Replace(source, "");

    // The types of loose files are visible everywhere without a using.
    private static Regex UseOf(string layer)
    {
        var own = Array.FindAll(Files, file => LayerOf(file) == layer);
        var types = own.SelectMany(static file => TypeDeclared().Matches(file.Text).Select(static type => type.Groups[1].Value));
        var folders = own.SelectMany(static file => file.Path[Shards.Length..].Split('/').Skip(1).SkipLast(1));
        var names = string.Join('|', types.Union(folders, StringComparer.Ordinal));
        var pattern = layer == Loose ? $@"\b({names})\b" : $@"\bShards\.{layer}\b|(?<![\w.]){layer}\.({names})\b";
        return new Regex(pattern, RegexOptions.CultureInvariant);
    }

    [GeneratedRegex(@"## The parts of a shard.*?```text\n(?:(\w+) [^\n]*\n)+```", RegexOptions.Singleline)]
    private static partial Regex Drawing();

    [GeneratedRegex(@"^(?:public|internal)[a-z ]* ([A-Z]\w*)", RegexOptions.Multiline)]
    private static partial Regex TypeDeclared();

    [GeneratedRegex(@"(?<!\$)""(?:[^""\\\n]|\\.)*""|//.*")]
    private static partial Regex TextOrComment();
}
