using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace Flotilla.Tidy.Tests;

/// <summary>Projects reference only lower ones, so the compiler enforces the layers (docs/internals/architecture.md).</summary>
public sealed partial class LayeringTests
{
    private const string Node = "src/Flotilla.Node/";

    private static readonly string Architecture = Repository.Find("docs/internals/architecture.md")!.Text;

    /// <summary>All projects from top to bottom, as the page's table lists them. Each may reference only those below it.</summary>
    private static readonly string[] TopToBottom = [.. ProjectRow().Matches(Architecture).Select(static row => row.Groups[1].Value)];

    /// <summary>Projects that may reference only some of those below them.</summary>
    private static readonly Dictionary<string, string[]> Only = new(StringComparer.Ordinal)
    {
        ["Aspire"] = ["Local"],
        ["Local"] = ["Cli", "Client"],
        ["Orleans"] = ["Extensions"],
        ["Extensions"] = ["Client"],
        ["Client"] = ["Contracts"],
        ["Contracts"] = [],
        ["Calls"] = ["Contracts", "Shards", "Raft", "Registers", "Topology", "Data"],
        ["Shards"] = ["Redis", "Scripts", "Raft", "Registers", "Topology", "Data"],
        ["Redis"] = ["Topology", "Data"],
        ["Scripts"] = ["Primitives"],
        ["Raft"] = ["Primitives"],
        ["Registers"] = ["Topology", "Data"],
        ["Topology"] = ["Primitives"],
        ["Data"] = [],
    };

    private static readonly string[] SansIO = ["Calls", "Raft", "Registers", "Topology", "Data", "Shards", "Redis", "Primitives"];

    private static IEnumerable<(string Name, SourceFile File, XDocument Xml)> SourceProjects() =>
        Repository.Projects.Where(p => p.IsUnder("src")).Select(p =>
            (Path.GetFileNameWithoutExtension(p.Path)["Flotilla.".Length..], p, XDocument.Parse(p.Text)));

    private static IEnumerable<string> References(XDocument project) =>
        project.Descendants("ProjectReference").Select(r =>
            Path.GetFileNameWithoutExtension((string)r.Attribute("Include")!.Value.Replace('\\', '/'))["Flotilla.".Length..]);

    [Fact]
    public void Every_project_in_src_has_a_place_in_the_house() =>
        Findings.None(
            SourceProjects().Where(p => !TopToBottom.Contains(p.Name, StringComparer.Ordinal)).Select(p => p.File.Path),
            "Give the new assembly its place in the table of docs/internals/architecture.md:");

    [Fact]
    public void References_point_down_only()
    {
        var wrong = new List<string>();
        foreach (var (name, file, xml) in SourceProjects())
        {
            var place = Array.IndexOf(TopToBottom, name);
            foreach (var target in References(xml))
            {
                var allowed = Only.TryGetValue(name, out var only)
                    ? only.Contains(target, StringComparer.Ordinal)
                    : Array.IndexOf(TopToBottom, target) > place && (target != "Client" || name is "Cli" or "Backup");
                if (!allowed)
                {
                    wrong.Add($"{file.Path} references Flotilla.{target}");
                }
            }
        }

        Findings.None(wrong, "Move the shared type down to the lower assembly, or turn the call into a value that the upper one hands in:");
    }

    [Fact]
    public void The_parts_of_a_node_use_only_those_below_them()
    {
        var drawing = Parts().Match(Architecture).Groups[1].Captures.Select(static c => c.Value).ToList();
        var wrong = new List<string>();
        foreach (var file in Repository.CSharp.Where(static file => file.Path.StartsWith(Node, StringComparison.Ordinal)))
        {
            // The root has what all parts share, so it is below them. Only the shells there put the parts together.
            var part = file.Path[Node.Length..].Split('/')[0];
            if (part is "NodeShell.cs" or "NodeShell.Peers.cs" or "RouterShell.cs" or "ShellCore.cs" or "IShell.cs")
            {
                continue;
            }

            var place = part.EndsWith(".cs", StringComparison.Ordinal) ? drawing.Count : drawing.IndexOf(part);

            // The one exception, which the page names: a request carries its caller down through the parts.
            var text = part is "IGateway.cs" or "IWatches.cs"
                ? file.Text.Replace("public Access.Caller? Caller", "", StringComparison.Ordinal)
                : file.Text;
            wrong.AddRange(PartsUsedBy(text)
                .Where(used => place < 0 || drawing.IndexOf(used) < place)
                .Select(used => $"{file.Path} uses {used}"));
        }

        Findings.None(
            wrong, "Move what is shared down, or hand it in as an interface of the lower part (see docs/internals/architecture.md):");
        Assert.Equal(
            Repository.CSharp.Where(static file => file.Path.StartsWith(Node, StringComparison.Ordinal))
                .Select(static file => file.Path[Node.Length..].Split('/')).Where(static path => path.Length > 1)
                .Select(static path => path[0]).Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal),
            drawing.Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("using Flotilla.Node.Operations;", "Operations")]
    [InlineData("using static Flotilla.Node.Operations.NodeOperations;", "Operations")]
    [InlineData("using Own = Flotilla.Node.Compatibility.OwnShard;", "Compatibility")]
    [InlineData("    Node.Compatibility.OwnShard own;", "Compatibility")]
    [InlineData("    Compatibility.OwnShard own;", "Compatibility")]
    [InlineData("    var loop = new Replicas.Loops.ShardLoop();", "Replicas")]
    [InlineData("    var count = Replicas.Count + host.Replicas.Loops.Count;", null)]
    [InlineData("    // See Compatibility.OwnShard.", null)]
    public void A_part_is_used_by_a_using_or_by_a_qualified_name(string code, string? part) =>
        Assert.Equal(part, PartsUsedBy(code).SingleOrDefault());

    /// <summary>How a name that is relative to <c>Flotilla.Node</c> can begin: a part, and one of its folders or types.</summary>
    private static HashSet<string> NamesInParts => field ??= Repository.CSharp
        .Where(static file => file.Path.StartsWith(Node, StringComparison.Ordinal))
        .Select(static file => (Path: file.Path[Node.Length..].Split('/'), file.Text))
        .SelectMany(static file => file.Path switch
        {
            [var part, _] => TypeDeclared().Matches(file.Text).Select(type => $"{part}.{type.Groups[1].Value}"),
            [var part, var folder, ..] => [$"{part}.{folder}"],
            _ => [],
        })
        .ToHashSet(StringComparer.Ordinal);

    private static IEnumerable<string> PartsUsedBy(string source)
    {
        var code = CommentLine().Replace(source, "");
        var relative = RelativeName().Matches(code).Where(static name => NamesInParts.Contains($"{name.Groups[1]}.{name.Groups[2]}"));
        return PartUsed().Matches(code).Concat(relative).Select(static name => name.Groups[1].Value).Distinct(StringComparer.Ordinal);
    }

    [GeneratedRegex(@"^\| `Flotilla\.(\w+)` \|", RegexOptions.Multiline)]
    private static partial Regex ProjectRow();

    [GeneratedRegex(@"## The parts of a node.*?```text\n(?:(\w+) [^\n]*\n)+```", RegexOptions.Singleline)]
    private static partial Regex Parts();

    [GeneratedRegex(@"\bFlotilla\.Node\.(\w+)")]
    private static partial Regex PartUsed();

    [GeneratedRegex(@"(?<![\w.])(?:Node\.)?(\w+)\.(\w+)")]
    private static partial Regex RelativeName();

    [GeneratedRegex(@"\b(?:class|struct|interface|enum|record) ([A-Z]\w*)")]
    private static partial Regex TypeDeclared();

    [GeneratedRegex(@"^ *//.*", RegexOptions.Multiline)]
    private static partial Regex CommentLine();

    [Fact]
    public void The_deciding_assemblies_are_sans_io()
    {
        var props = Repository.Find("Directory.Build.props")!.Text;
        var wrong = new List<string>();
        foreach (var (name, file, xml) in SourceProjects().Where(p => SansIO.Contains(p.Name, StringComparer.Ordinal)))
        {
            if (!props.Contains($"'Flotilla.{name}'", StringComparison.Ordinal))
            {
                wrong.Add($"Directory.Build.props does not set SansIO for Flotilla.{name}");
            }

            wrong.AddRange(xml.Descendants()
                .Where(e => e.Name.LocalName is "FrameworkReference" or "SansIO" or "PackageReference")
                .Select(e => $"{file.Path} has {e.Name.LocalName} {(string?)e.Attribute("Include")}"));
        }

        if (!props.Contains("BannedSymbols.SansIO.txt", StringComparison.Ordinal)
            || !Repository.Find("src/Directory.Build.props")!.Text.Contains("BannedApiAnalyzers", StringComparison.Ordinal))
        {
            wrong.Add("Directory.Build.props no longer hands BannedSymbols.SansIO.txt to the analyzer");
        }

        Findings.None(
            wrong,
            "A deciding assembly is a pure state machine: "
                + "no frameworks, no packages, banned APIs on. Return an effect and let the shell act:");
    }

    [Fact]
    [Trait("Hazard", "104")]
    public void Syncs_that_hide_a_failure_stay_banned_in_all_projects()
    {
        Assert.Contains("BannedSymbols.Sync.txt", Repository.Find("src/Directory.Build.props")!.Text, StringComparison.Ordinal);
        var banned = Repository.Find("src/BannedSymbols.Sync.txt")!.Text;
        Assert.Contains("M:System.IO.RandomAccess.FlushToDisk(", banned, StringComparison.Ordinal);
        Assert.Contains("M:System.IO.FileStream.Flush(System.Boolean)", banned, StringComparison.Ordinal);
    }

    [Fact]
    public void Clocks_chance_threads_and_io_stay_banned_in_the_deciding_assemblies()
    {
        string[] owed =
        [
            "N:System.IO;", "N:System.Threading;", "N:System.Threading.Tasks;", "N:System.Net.Sockets;", "T:System.Random;",
            "T:System.HashCode;", "T:System.TimeProvider;",
            "P:System.DateTime.UtcNow;", "P:System.DateTimeOffset.UtcNow;", "M:System.Guid.NewGuid;",
            "M:System.String.GetHashCode;", "P:System.Environment.TickCount64;",
        ];
        var banned = Repository.Find("src/BannedSymbols.SansIO.txt")!.Text;
        Findings.None(
            owed.Where(o => !banned.Contains(o, StringComparison.Ordinal)),
            "Put these back into src/BannedSymbols.SansIO.txt: the simulator's replay depends on them:");
    }
}
