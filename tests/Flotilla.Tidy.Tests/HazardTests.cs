using System.Text;
using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>
/// Bugs that similar systems really had (hazards.txt): docs/internals/hazards.md. Beside the tests, hazards.md lists those that cover each,
/// by the traits of tests, the first lines of scenario files, and the names of the seeded bugs.
/// </summary>
public sealed partial class HazardTests
{
    private const string Page = "docs/internals/hazards.md";
    private const string Coverage = "tests/hazards.md";
    private const string Update = "FLOTILLA_UPDATE=1 dotnet run -c Release --project tests/Flotilla.Tidy.Tests";

    [GeneratedRegex(@"^\s*\[[^\n]*?Trait\(""Hazard"",\s*""(?<n>\d+)""\)", RegexOptions.Multiline)]
    private static partial Regex Trait();

    [GeneratedRegex(@"(?:void|Task|ValueTask|class)\s+(?<name>\w+)\s*[(<:\r\n{]")]
    private static partial Regex Declaration();

    [GeneratedRegex(@"^#\s*hazards?:\s*(?<list>[\d,\s]+)$", RegexOptions.IgnoreCase)]
    private static partial Regex ScenarioTag();

    [GeneratedRegex(@"^(?<n>\d+)\. \[(?<how>\w+)\] (?<what>.*)$")]
    private static partial Regex HazardLine();

    private sealed record Hazard(int Number, string Section, string How, string What);

    private static List<Hazard> Listed()
    {
        var list = new List<Hazard>();
        var section = "";
        foreach (var line in Repository.Find("tests/Flotilla.Tidy.Tests/hazards.txt")!.Lines)
        {
            if (line.StartsWith("**", StringComparison.Ordinal))
            {
                section = line.Trim('*', ' ');
            }
            else if (HazardLine().Match(line) is { Success: true } m)
            {
                list.Add(new Hazard(int.Parse(m.Groups["n"].Value), section, m.Groups["how"].Value, m.Groups["what"].Value));
            }
        }

        return list;
    }

    /// <summary>Everything that is marked to cover a hazard: the hazard's number, the name to show, and the file.</summary>
    private static List<(int Number, string Name, string Path)> Covering()
    {
        var found = new List<(int, string, string)>();
        foreach (var file in Repository.Files.Where(f => f.IsUnder("tests")))
        {
            if (file.Extension == ".cs")
            {
                foreach (Match trait in Trait().Matches(file.Text))
                {
                    var declaration = Declaration().Match(file.Text, trait.Index);
                    found.Add((
                        int.Parse(trait.Groups["n"].Value), declaration.Success ? declaration.Groups["name"].Value : "?", file.Path));
                }
            }
            else if (file.Extension == ".txt" && ScenarioTag().Match(file.Lines[0].Trim()) is { Success: true } tag)
            {
                found.AddRange(tag.Groups["list"].Value.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)
                    .Select(n => (int.Parse(n), "scenario " + Path.GetFileNameWithoutExtension(file.Path), file.Path)));
            }
            else if (file.Extension == ".patch" && file.Path.Contains("/bugs/", StringComparison.Ordinal))
            {
                var name = Path.GetFileNameWithoutExtension(file.Path);
                found.Add((int.Parse(Regex.Match(name, @"^\d+").Value), "seeded bug " + name, file.Path));
            }
        }

        return [.. found.Distinct()
            .OrderBy(f => f.Item1).ThenBy(f => f.Item3, StringComparer.Ordinal).ThenBy(f => f.Item2, StringComparer.Ordinal)];
    }

    private static string Render()
    {
        var page = new StringBuilder();
        page.Append(
            """
            # Hazards

            This page lists bugs that have occurred in similar systems. [Tests](../../tests/hazards.md) guard against them.

            **S**: the simulator can catch it; **R**: it needs real processes; **SR**: both; **F**: fuzzing or a unit test. Each row
            gives the bug, an arrow, the trigger that exposes it, and the sources (`owner#n` is an issue or pull request: etcd is
            etcd-io/etcd, raft etcd-io/raft, hc hashicorp/raft, rr RedisLabs/redisraft, vk valkey-io/valkey, gar microsoft/garnet,
            dn dotnet/dotNext, crdb cockroachdb/cockroach, scy scylladb/scylladb; `J:x` is Jepsen's analysis of x).

            """);
        foreach (var section in Listed().GroupBy(h => h.Section, StringComparer.Ordinal))
        {
            page.Append($"\n## {section.Key}\n\n| | hazard | |\n|---|---|---|\n");
            foreach (var hazard in section)
            {
                page.Append($"| {hazard.Number} | {hazard.What.Replace("|", "\\|", StringComparison.Ordinal)} | {hazard.How} |\n");
            }
        }

        return page.ToString();
    }

    private static string RenderCoverage()
    {
        var covering = Covering().ToLookup(c => c.Number);
        var page = new StringBuilder(
            $"""
            # Tests of the hazards

            For each of the [hazards](../docs/internals/hazards.md), the tests with `[Trait("Hazard", "n")]`, the scenario files whose
            first line is `# hazard: n`, and the seeded bugs (`Flotilla.Simulation/bugs/NN-name.patch`). Generated:
            `{Update}`

            """);
        foreach (var hazard in Listed())
        {
            page.Append($"\n**{hazard.Number}**{(covering.Contains(hazard.Number) ? "" : " has no test yet")}\n");
            foreach (var (_, name, path) in covering[hazard.Number])
            {
                page.Append($"- [{name}]({path["tests/".Length..]})\n");
            }
        }

        return page.ToString();
    }

    [Fact]
    public void Every_hazard_tag_names_a_listed_hazard()
    {
        var numbers = Listed().Select(h => h.Number).ToHashSet();
        Findings.None(
            Covering().Where(c => !numbers.Contains(c.Number)).Select(c => $"{c.Path}: hazard {c.Number} on {c.Name}"),
            "No such hazard in tests/Flotilla.Tidy.Tests/hazards.txt: correct the number, or list the hazard:");
    }

    [Fact]
    public void The_hazard_pages_are_up_to_date()
    {
        foreach (var (page, rendered) in new[] { (Page, Render()), (Coverage, RenderCoverage()) })
        {
            if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
            {
                File.WriteAllText(Path.Combine(Repository.Root, page), rendered);
                continue;
            }

            Assert.True(
                Repository.Find(page)?.Text == rendered,
                $"{page} is not what the hazards and their tests say. Regenerate it and commit it: {Update}");
        }
    }
}
