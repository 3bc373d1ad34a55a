using System.Diagnostics;
using System.Reflection.PortableExecutable;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Launcher;

/// <summary><c>MachineCode.targets</c>, with a program of one line in place of the server.</summary>
public sealed class Building : IDisposable
{
    private readonly string _root = Terminal.TempDir();

    [Fact, Slow]
    public async Task The_build_is_machine_code_wherever_NuGet_keeps_packages_and_what_is_published_runs_on_any_CPU()
    {
        Needs.Linux();
        var cancel = TestContext.Current.CancellationToken;
        var folder = Directory.CreateDirectory(Path.Combine(_root, "Ann's work")).FullName;
        await File.WriteAllTextAsync(Path.Combine(folder, "p.cs"), "System.Console.WriteLine();", cancel);
        await File.WriteAllTextAsync(Path.Combine(folder, "p.csproj"), $"""
            <Project Sdk="Microsoft.NET.Sdk">
              <PropertyGroup><OutputType>Exe</OutputType><TargetFramework>net11.0</TargetFramework></PropertyGroup>
              <Import Project="{WorkTree.Root}/src/Flotilla.Cli/MachineCode.targets" />
            </Project>
            """, cancel);

        // An earlier publication has left a file that looks newer.
        var published = Path.Combine(Directory.CreateDirectory(Path.Combine(_root, "out")).FullName, "p.dll");
        await File.WriteAllTextAsync(published, "for another CPU", cancel);
        File.SetLastWriteTimeUtc(published, DateTime.UtcNow.AddDays(1));

        // The packages are in fallback folders. No folder's name ends with a slash.
        var known = ((string)AppContext.GetData("PackageFolders")!).Split(';')
            .Select((real, i) => Directory.CreateSymbolicLink(Path.Combine(_root, $"known packages {i}"), real).FullName);
        string[] arguments = ["publish", "-o", "../out", "--source", folder, "-v", "quiet", "--disable-build-servers"];
        var start = new ProcessStartInfo("dotnet", arguments) { RedirectStandardOutput = true, UseShellExecute = false };
        start.WorkingDirectory = folder;
        start.Environment["NUGET_PACKAGES"] = Path.Combine(_root, "my packages");
        start.Environment["RestoreFallbackFolders"] = string.Join(';', known);
        start.Environment["NuGetAudit"] = start.Environment["RunAnalyzers"] = "false";
        start.Environment["MachineCode"] = "true";
        using var build = Process.Start(start)!;
        var said = await build.StandardOutput.ReadToEndAsync(cancel);
        await build.WaitForExitAsync(cancel);

        Assert.True(build.ExitCode == 0, said);
        Assert.False(RunsOnAnyCpu(Path.Combine(folder, "bin/Release/net11.0/p.dll")));
        Assert.True(RunsOnAnyCpu(published));
    }

    public void Dispose() => Directory.Delete(_root, recursive: true);

    private static bool RunsOnAnyCpu(string assembly)
    {
        using var image = new PEReader(File.OpenRead(assembly));
        return image.PEHeaders.CoffHeader.Machine == Machine.I386;
    }
}
