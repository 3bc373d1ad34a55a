using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>Every page of the documentation can be reached, and its links work.</summary>
public sealed partial class MarkdownTests
{
    [GeneratedRegex(@"\[[^\]]*\]\(([^)\s]+)(?:\s+""[^""]*"")?\)", RegexOptions.CultureInvariant)]
    private static partial Regex Link();

    [GeneratedRegex(@"^(```|~~~).*?^\1", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex CodeBlock();

    [GeneratedRegex(@"^```(?:ini|yaml|dockerfile)\n(.*?)^```", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex DeployedPart();

    [GeneratedRegex(@"`([\w.-]+/[\w./-]+\.cs)`", RegexOptions.CultureInvariant)]
    private static partial Regex SourcePath();

    [GeneratedRegex(@"^#+ +(.+?) *$", RegexOptions.Multiline)]
    private static partial Regex Heading();

    [GeneratedRegex(@"[^\w\- ]", RegexOptions.CultureInvariant)]
    private static partial Regex NotInAnchors();

    /// <summary>The anchors that GitHub gives to the headings of a page.</summary>
    private static HashSet<string> AnchorsOf(string text) =>
        Heading().Matches(CodeBlock().Replace(text, ""))
            .Select(static heading => NotInAnchors().Replace(heading.Groups[1].Value, "").Replace(' ', '-'))
            .ToHashSet(StringComparer.OrdinalIgnoreCase);

    /// <summary>The relative links of a page, as paths from the root of the repository, without anchors.</summary>
    private static IEnumerable<(string Link, string Target)> LinksOf(SourceFile page)
    {
        var folder = Path.GetDirectoryName(page.Path) ?? "";
        foreach (Match match in Link().Matches(CodeBlock().Replace(page.Text, "")))
        {
            var link = match.Groups[1].Value;
            if (link.StartsWith('#') || Regex.IsMatch(link, "^[a-z]+:"))
            {
                continue;
            }

            var path = Uri.UnescapeDataString(link.Split('#')[0]);
            yield return (
                link,
                Path.GetRelativePath(Repository.Root, Path.GetFullPath(Path.Combine(Repository.Root, folder, path))).Replace('\\', '/'));
        }
    }

    private static IEnumerable<SourceFile> Pages() => Repository.Files.Where(f => f.Extension == ".md");

    [Fact]
    public void Every_relative_link_leads_somewhere() =>
        Findings.None(
            Pages().SelectMany(page =>
                LinksOf(page).Where(l => !Path.Exists(Path.Combine(Repository.Root, l.Target))).Select(l => $"{page.Path}: {l.Link}")),
            "Fix or remove these links:");

    [Fact]
    public void Every_anchor_names_a_heading()
    {
        var wrong = new List<string>();
        foreach (var page in Pages())
        {
            var folder = Path.GetDirectoryName(page.Path) ?? "";
            foreach (Match match in Link().Matches(CodeBlock().Replace(page.Text, "")))
            {
                var parts = match.Groups[1].Value.Split('#', 2);
                var target = parts[0].Length == 0 ? page.Path : Path.Combine(folder, parts[0]);
                var file = Path.Combine(Repository.Root, target);
                if (parts.Length == 2 && target.EndsWith(".md", StringComparison.Ordinal) && File.Exists(file)
                    && !AnchorsOf(File.ReadAllText(file)).Contains(parts[1]))
                {
                    wrong.Add($"{page.Path}: {match.Groups[1].Value}");
                }
            }
        }

        Findings.None(wrong, "These links lead to headings that are not there:");
    }

    [Fact]
    public void Every_source_file_that_the_manual_names_is_there()
    {
        // Pages may leave out the beginning of a path, and "Flotilla." at the beginning of the rest. X.cs stands for any file.
        var files = Repository.CSharp.Select(static f => "/" + f.Path).ToArray();
        Findings.None(
            Pages().SelectMany(page => SourcePath().Matches(page.Text).Select(match => (page, path: match.Groups[1].Value)))
                .Where(named => !named.path.EndsWith("/X.cs", StringComparison.Ordinal)
                    && !files.Any(file => file.EndsWith("/" + named.path, StringComparison.Ordinal)
                        || file.EndsWith("/Flotilla." + named.path, StringComparison.Ordinal)))
                .Select(static named => $"{named.page.Path}: {named.path}"),
            "These files have moved or are gone:");
    }

    [Fact]
    public void What_the_manual_shows_of_a_file_in_deploy_is_in_that_file()
    {
        var page = Repository.Find("docs/operate/deploy.md")!.Text;
        var files = Repository.Files.Where(static f => f.IsUnder("deploy")).Select(static f => f.Text).ToArray();
        var shown = DeployedPart().Matches(page).Select(static match => match.Groups[1].Value).ToArray();
        Assert.NotEmpty(shown);
        Findings.None(
            shown.Where(part => !files.Any(file => file.Contains(part, StringComparison.Ordinal))),
            "docs/operate/deploy.md shows this otherwise than the file in deploy/:");
    }

    [Fact]
    public void Every_page_of_docs_is_in_the_index()
    {
        var index = Repository.Find("docs/README.md")!;
        var linked = LinksOf(index).Select(l => l.Target).Append(index.Path).ToHashSet(StringComparer.Ordinal);
        Findings.None(
            Pages().Select(p => p.Path).Where(p => p.StartsWith("docs/", StringComparison.Ordinal) && !linked.Contains(p)),
            "Link these from docs/README.md, or nobody will find them:");
    }
}
