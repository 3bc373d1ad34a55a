using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace Flotilla.Tidy.Tests;

/// <summary>Rules for C# files: length of files and lines, namespaces, docstrings, unfinished work, silenced warnings.</summary>
public sealed partial class SourceTests
{
    private const int MaxLines = 500;
    private const int MaxColumns = 140;

    /// <summary>Words that mark unfinished work. They are split here, so that this file does not match.</summary>
    private static readonly Regex Unfinished = new($@"\b(TO{""}DO|FIX{""}ME|NotImplemented{""}Exception)\b", RegexOptions.CultureInvariant);

    /// <summary>The classes that are longer than one file may be, with their lines. These numbers may only fall.</summary>
    private static readonly Dictionary<string, int> LargeClasses = new(StringComparer.Ordinal)
    {
        ["Flotilla.Raft.Raft"] = int.MaxValue, // Its files follow the sections of its paper.
        ["Flotilla.Client.FlotillaClient"] = 818,
        ["Flotilla.Shards.State.StateMachine"] = 754,
        ["Flotilla.Storage.Wal"] = 702,
        ["Flotilla.Node.Network.PubSubBroadcast"] = 646,
        ["Flotilla.Node.Replicas.Disk.WalWriter"] = 614,
        ["Flotilla.Node.Network.PeerSession"] = 591,
        ["Flotilla.Node.Cluster.Gossip"] = 530,
    };

    [GeneratedRegex(@"^\w[a-z ]* partial (?:class|struct|record|record struct) ([A-Z]\w*)", RegexOptions.Multiline)]
    private static partial Regex PartialType();

    [GeneratedRegex(@"^\s*namespace\s+([\w.]+)\s*(;|\{|$)", RegexOptions.Multiline)]
    private static partial Regex Namespace();

    [GeneratedRegex(@"^[ \t]*#pragma warning disable[^\n]*", RegexOptions.Multiline)]
    private static partial Regex PragmaDisable();

    [Fact]
    public void No_file_is_longer_than_500_lines() =>
        Findings.None(
            Repository.CSharp.Where(f => f.LineCount > MaxLines).Select(f => $"{f.Path}: {f.LineCount} lines"),
            $"Split these by idea, one main type per file; {MaxLines} lines are the limit for src and tests alike:");

    [Fact]
    public void No_class_is_longer_than_500_lines_over_all_its_files()
    {
        var lines = new Dictionary<string, int>(StringComparer.Ordinal);
        foreach (var file in Repository.CSharp.Where(static file => file.IsUnder("src")))
        {
            // The usings and the namespace do not count.
            var space = Namespace().Match(file.Text);
            foreach (Match type in PartialType().Matches(file.Text))
            {
                var name = $"{space.Groups[1]}.{type.Groups[1]}";
                lines[name] = lines.GetValueOrDefault(name) + file.LineCount - file.LineAt(space.Groups[1].Index);
            }
        }

        Findings.None(
            lines.Where(static type => type.Value > LargeClasses.GetValueOrDefault(type.Key, MaxLines))
                .Select(static type => $"{type.Key}: {type.Value} lines"),
            "Give some of the fields of these classes to a type of their own:");
    }

    [Fact]
    public void No_line_is_longer_than_140_columns() =>
        Findings.None(
            Repository.CSharp.SelectMany(static file => file.Text.Split('\n')
                .Select((line, i) => (file.Path, Number: i + 1, line.Length))
                .Where(static line => line.Length > MaxColumns)
                .Select(static line => $"{line.Path}:{line.Number}: {line.Length} columns")),
            $"Break these by meaning; {MaxColumns} columns are the limit:");

    [Fact]
    public void Namespaces_are_file_scoped_and_match_folders()
    {
        var wrong = new List<string>();
        foreach (var file in Repository.CSharp.Where(f => f.IsUnder("src") || f.IsUnder("tests") || f.IsUnder("bench")))
        {
            var match = Namespace().Match(file.Text);
            if (!match.Success)
            {
                continue; // Files with top-level statements or assembly attributes have no namespace.
            }

            var folders = file.Path.Split('/')[1..^1];
            var expected = string.Join('.', folders);
            if (match.Groups[1].Value != expected || match.Groups[2].Value != ";")
            {
                wrong.Add($"{file.Path}: namespace {match.Groups[1].Value}, expected \"namespace {expected};\"");
            }
        }

        Findings.None(wrong, "Make the namespace the path, file-scoped:");
    }

    [Fact]
    public void The_compiler_demands_docstrings_on_public_members()
    {
        var wrong = new List<string>();
        var props = XDocument.Parse(Repository.Find("Directory.Build.props")!.Text);
        if (props.Descendants("GenerateDocumentationFile").SingleOrDefault()?.Value != "true"
            || props.Descendants("TreatWarningsAsErrors").SingleOrDefault()?.Value != "true")
        {
            wrong.Add("Directory.Build.props: GenerateDocumentationFile and TreatWarningsAsErrors must be true");
        }

        foreach (var project in Repository.Projects.Where(p => p.IsUnder("src")).Append(Repository.Find("src/Directory.Build.props")!))
        {
            if (project.Text.Contains("GenerateDocumentationFile", StringComparison.Ordinal)
                || project.Text.Contains("CS1591", StringComparison.Ordinal)
                || project.Text.Contains("TreatWarningsAsErrors", StringComparison.Ordinal))
            {
                wrong.Add($"{project.Path}: overrides GenerateDocumentationFile, TreatWarningsAsErrors or CS1591");
            }
        }

        if (Regex.IsMatch(Repository.Find(".editorconfig")!.Text, @"CS1591\.severity\s*=\s*(none|silent|suggestion)"))
        {
            wrong.Add(".editorconfig: silences CS1591");
        }

        Findings.None(wrong, "Public members of src need docstrings, and the compiler must go on to say so (CS1591):");
    }

    [Fact]
    public void Nothing_is_left_unfinished() =>
        Findings.None(
            Repository.Files.Where(f => f.Extension is ".cs" or ".sh" or ".py" or ".csproj" or ".props" or ".proto")
                .SelectMany(f => Repository.Matches(f, Unfinished)),
            "Finish it, or open an issue and take the mark out of the code:");

    [Fact]
    public void A_silenced_warning_says_why_on_its_line() =>
        Findings.None(
            Repository.CSharp.SelectMany(f => Repository.Matches(f, PragmaDisable()))
                .Where(line => !Regex.IsMatch(line, @"#pragma warning disable [^/]*//\s*\S+")),
            "Fix the cause; if the warning is truly wrong here, add \"// reason\" on the #pragma line:");
}
