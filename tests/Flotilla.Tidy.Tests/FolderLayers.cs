using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>
/// The subfolders of a source folder as layers, in the order of a diagram in docs/internals/architecture.md. A subfolder may use only the
/// rows below its own. The files directly in the folder may use all subfolders. They are the top row, unless a row <c>*.cs</c> places them.
/// </summary>
internal sealed partial class FolderLayers
{
    /// <summary>The layer of the files that are in no subfolder.</summary>
    public const string RootFiles = "*.cs";

    private readonly string _folder;
    private readonly SourceFile[] _files;
    private readonly string[] _topToBottom;

    /// <summary>Reads the source files and the diagram.</summary>
    /// <param name="folder">The path of the source folder, such as <c>src/Flotilla.Shards</c>.</param>
    /// <param name="heading">The heading above the diagram, which is the first <c>text</c> block after that heading.</param>
    public FolderLayers(string folder, string heading)
    {
        _folder = folder + "/";
        _files = [.. Repository.CSharp.Where(file => file.Path.StartsWith(_folder, StringComparison.Ordinal))];

        var page = Repository.Find("docs/internals/architecture.md")!.Text;
        var diagram = Diagram().Match(page, page.IndexOf($"# {heading}\n", StringComparison.Ordinal));
        string[] rows = [.. diagram.Groups[1].Captures.Select(static row => row.Value)];
        _topToBottom = rows.Contains(RootFiles) ? rows : [RootFiles, .. rows];
    }

    /// <summary>Fails unless the diagram has exactly one row for each subfolder.</summary>
    public void AssertDiagramIsComplete() => Assert.Equal(
        _files.Select(LayerOf).Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal), _topToBottom.Order(StringComparer.Ordinal));

    /// <summary>Fails if a file in a subfolder uses a layer above its own.</summary>
    public void AssertNoUseOfHigherLayer()
    {
        var wrong = new List<string>();
        foreach (var (place, upper) in _topToBottom.Index())
        {
            var use = UseOf(upper);
            wrong.AddRange(_files
                .Where(file => LayerOf(file) != RootFiles && Array.IndexOf(_topToBottom, LayerOf(file)) > place)
                .SelectMany(file => use.Matches(CodeOf(file.Text)).Select(used => $"{file.Path} uses {used.Value}")));
        }

        Findings.None(wrong, "Move what is shared down, or hand it in as an interface of the lower folder:");
    }

    /// <summary>Whether some source code names a layer's namespace, or a type of the <see cref="RootFiles"/>.</summary>
    public bool IsUsed(string layer, string source) => UseOf(layer).IsMatch(CodeOf(source));

    private static string CodeOf(string source) => TextOrComment().Replace(source, "");

    private string LayerOf(SourceFile file) => file.Path[_folder.Length..].Split('/') is [var folder, _, ..] ? folder : RootFiles;

    private Regex UseOf(string layer)
    {
        var own = Array.FindAll(_files, file => LayerOf(file) == layer);
        var types = own.SelectMany(static file => TypeDeclared().Matches(file.Text).Select(static type => type.Groups[1].Value));
        var folders = own.SelectMany(file => file.Path[_folder.Length..].Split('/').Skip(1).SkipLast(1));
        var names = string.Join('|', types.Union(folders, StringComparer.Ordinal));
        var space = _folder["src/".Length..].Replace('/', '.');
        var globalUsing = $"<Using Include=\"{space}{layer}\"";
        if (layer == RootFiles || Repository.Projects.Any(project =>
            project.Path.StartsWith(_folder, StringComparison.Ordinal) && project.Text.Contains(globalUsing, StringComparison.Ordinal)))
        {
            return new Regex($@"\b({names})\b", RegexOptions.CultureInvariant); // These types are visible everywhere without a using.
        }

        var parent = _folder.Split('/', '.')[^2]; // The last part of the folder's namespace.
        return new Regex($@"\b{Regex.Escape(space)}{layer}\b|(?<![\w.])({parent}\.)?{layer}\.({names})\b", RegexOptions.CultureInvariant);
    }

    [GeneratedRegex(@"```text\n(?:(\S+) [^\n]*\n)+```")]
    private static partial Regex Diagram();

    [GeneratedRegex(@"^(?:public|internal)(?! delegate)[a-z ]* ([A-Z]\w*)", RegexOptions.Multiline)]
    private static partial Regex TypeDeclared();

    [GeneratedRegex(@"(?<!\$)""(?:[^""\\\n]|\\.)*""|//.*")]
    private static partial Regex TextOrComment();
}
