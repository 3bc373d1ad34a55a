using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace Flotilla.Tidy.Tests;

/// <summary>Packages that must fit together.</summary>
public sealed partial class PackageTests
{
    [Fact]
    public async Task The_protobuf_library_is_not_older_than_the_generator_of_its_messages()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "needs Linux: run the tests in WSL or in a container");
        var system = $"linux_{RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant()}";
        var generator = ((string)AppContext.GetData("PackageFolders")!).Split(';')
            .Select(folder => Path.Combine(folder, "grpc.tools", VersionOf("Grpc.Tools"), "tools", system, "protoc")).First(File.Exists);
        var said = (await Process.RunAndCaptureTextAsync(generator, ["--version"], TestContext.Current.CancellationToken)).StandardOutput;

        // libprotoc 35.1 goes with Google.Protobuf 3.35.1.
        var wanted = Version.Parse("3." + said.Trim().Split(' ')[^1]);
        Assert.True(Version.Parse(VersionOf("Google.Protobuf")) >= wanted, $"Grpc.Tools needs Google.Protobuf {wanted} or later");
    }

    [Theory]
    [InlineData("deploy/kubernetes.yaml")]
    [InlineData("deploy/kubernetes-backup.yaml")]
    [InlineData("docs/operate/kubernetes.md")]
    public void The_image_is_named_with_the_version_of_this_release(string path)
    {
        var version = XDocument.Parse(Repository.Find("Directory.Build.props")!.Text).Descendants("Version").Single().Value;
        var rests = Repository.Find(path)!.Text.Split("registry.example.com/flotilla")[1..];
        Assert.NotEmpty(rests);
        Assert.All(rests, rest => Assert.StartsWith($":{version}", rest, StringComparison.Ordinal));
    }

    private static string VersionOf(string package) =>
        Versions().Matches(Repository.Find("Directory.Packages.props")!.Text).Single(m => m.Groups[1].Value == package).Groups[2].Value;

    [GeneratedRegex("""<PackageVersion Include="([^"]+)" Version="([^"]+)" />""", RegexOptions.NonBacktracking)]
    private static partial Regex Versions();
}
