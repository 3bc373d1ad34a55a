using System.Diagnostics;
using System.Runtime.Versioning;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Launcher;

/// <summary>
/// Runs the <c>./flotilla</c> script in a temporary source folder, with a fake <c>dotnet</c> that only records its calls. The
/// script must build once, under a lock that no child inherits, and then become the program.
/// </summary>
[UnsupportedOSPlatform("windows")]
public sealed class Launching
{
    private readonly string _root = Terminal.TempDir();
    private readonly string _bin;

    public Launching()
    {
        Needs.Linux();
        _bin = Path.Combine(_root, "path");
        Directory.CreateDirectory(_bin);
        Directory.CreateDirectory(Path.Combine(_root, "my tree/src/Flotilla.Cli/obj"));
        foreach (var file in new[] { "Directory.Build.props", "Directory.Packages.props", "global.json", "src/Flotilla.Cli/Program.cs" })
        {
            File.WriteAllText(Path.Combine(_root, "my tree", file), "x");
        }

        File.Copy(Path.Combine(WorkTree.Root, "flotilla"), Path.Combine(_root, "my tree/flotilla"));
        WriteScript(Path.Combine(_bin, "dotnet"), """
            #!/usr/bin/env bash
            [ ! -e /proc/self/fd/9 ] || echo "leaked lock" >> "$LOG"
            [ "$1" != --list-runtimes ] || { echo "Microsoft.NETCore.App 11.0.1 [/my dotnet/shared/Microsoft.NETCore.App]"; exit; }
            echo "build in $PWD" >> "$LOG"
            [ ! -e broken ] || { echo "Program.cs(1,1): error CS1002: ; expected"; exit 1; }
            mkdir -p src/Flotilla.Cli/bin/Release/net11.0
            cat > src/Flotilla.Cli/bin/Release/net11.0/flotilla.part <<'PROGRAM'
            #!/usr/bin/env bash
            [ ! -e /proc/self/fd/9 ] || echo "leaked lock" >> "$LOG"
            echo "pid $$"
            for a in "$@"; do echo "<$a>"; done
            echo "runtime in $DOTNET_ROOT" >&2
            exit 7
            PROGRAM
            chmod +x src/Flotilla.Cli/bin/Release/net11.0/flotilla.part
            mv src/Flotilla.Cli/bin/Release/net11.0/flotilla.part src/Flotilla.Cli/bin/Release/net11.0/flotilla
            """);
    }

    private string Log => Path.Combine(_root, "log");

    private string Tree => Path.Combine(_root, "my tree");

    [Fact]
    public async Task It_builds_once_and_passes_everything_on_through_a_symlink_and_from_anywhere()
    {
        var link = Path.Combine(_root, "link");
        File.CreateSymbolicLink(link, Path.Combine(Tree, "flotilla"));
        var first = await RunAsync(link, "/", "put", "a key", "-5", "");
        Assert.Equal(7, first.Exit);
        Assert.Equal(["<put>", "<a key>", "<-5>", "<>"], first.Lines[1..]);
        var second = await RunAsync(Path.Combine(Tree, "flotilla"), _root, "x");
        Assert.Equal(["<x>"], second.Lines[1..]);
        Assert.Equal($"pid {second.Pid}", second.Lines[0]);
        Assert.Equal([$"build in {Tree}"], await BuildsAsync());
    }

    [Fact]
    public async Task It_builds_again_when_a_source_has_changed_or_is_gone_but_not_for_what_a_build_makes()
    {
        var script = Path.Combine(Tree, "flotilla");
        _ = await RunAsync(script, _root);
        await File.WriteAllTextAsync(Path.Combine(Tree, "src/Flotilla.Cli/obj/made.cs"), "y", TestContext.Current.CancellationToken);
        _ = await RunAsync(script, _root);
        Assert.Single(await BuildsAsync());
        await File.WriteAllTextAsync(Path.Combine(Tree, "src/Flotilla.Cli/More.cs"), "y", TestContext.Current.CancellationToken);
        _ = await RunAsync(script, _root);
        Assert.Equal(2, (await BuildsAsync()).Length);
        File.Delete(Path.Combine(Tree, "src/Flotilla.Cli/More.cs"));
        _ = await RunAsync(script, _root);
        Assert.Equal(3, (await BuildsAsync()).Length);
    }

    [Fact]
    public async Task It_finds_the_runtime_if_dotnet_is_a_wrapper_in_another_folder() =>
        Assert.Equal("runtime in /my dotnet\n", (await RunAsync(Path.Combine(Tree, "flotilla"), _root)).Err);

    [Fact]
    public async Task Several_at_once_build_once()
    {
        var runs = await Task.WhenAll(Enumerable.Range(0, 6).Select(i => RunAsync(Path.Combine(Tree, "flotilla"), _root, $"{i}")));
        Assert.All(runs, r => Assert.Equal(7, r.Exit));
        Assert.Single(await BuildsAsync());
    }

    [Fact]
    public async Task It_builds_once_with_the_tools_of_macOS()
    {
        Needs.Program("perl", "perl-base");
        foreach (var tool in new[] { "bash", "find", "sort", "cksum", "env", "perl", "mkdir", "sed", "cat", "chmod", "mv" })
        {
            File.CreateSymbolicLink(Path.Combine(_bin, tool), await WhichAsync(tool));
        }

        WriteScript(Path.Combine(_bin, "stat"), $$"""
            #!/usr/bin/env bash
            [ "$1 $2" = '-f %N %z %Fm' ] && exec {{await WhichAsync("stat")}} -c '%n %s %.9Y' "${@:3}"
            """);
        var runs = await Task.WhenAll(Enumerable.Range(0, 6).Select(_ => RunWithPathAsync(_bin, Path.Combine(Tree, "flotilla"), _root)));
        Assert.All(runs, static run => Assert.Equal((7, "runtime in /my dotnet\n"), (run.Exit, run.Err)));
        Assert.Single(await BuildsAsync());
    }

    [Fact]
    public async Task A_build_that_fails_shows_the_errors_and_is_tried_again()
    {
        await File.WriteAllTextAsync(Path.Combine(Tree, "broken"), "", TestContext.Current.CancellationToken);
        var failed = await RunAsync(Path.Combine(Tree, "flotilla"), _root);
        Assert.Equal((1, 0), (failed.Exit, failed.Lines.Length));
        Assert.Contains("error CS1002", failed.Err, StringComparison.Ordinal);
        File.Delete(Path.Combine(Tree, "broken"));
        Assert.Equal(7, (await RunAsync(Path.Combine(Tree, "flotilla"), _root)).Exit);
    }

    [Fact]
    public async Task Without_the_sdk_it_says_what_to_install()
    {
        File.Delete(Path.Combine(_bin, "dotnet"));
        foreach (var tool in new[] { "bash", "readlink", "find", "stat", "sort", "cksum", "env" })
        {
            File.CreateSymbolicLink(Path.Combine(_bin, tool), await WhichAsync(tool));
        }

        var result = await RunWithPathAsync(_bin, Path.Combine(Tree, "flotilla"), _root);
        Assert.Equal(1, result.Exit);
        Assert.Contains("the .NET 11 SDK is needed", result.Err, StringComparison.Ordinal);
    }

    private static void WriteScript(string path, string text)
    {
        File.WriteAllText(path, text);
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    private static async Task<string> WhichAsync(string tool) =>
        (await Process.RunAndCaptureTextAsync("/bin/sh", ["-c", $"command -v {tool}"])).StandardOutput.Trim();

    private Task<(int Exit, string[] Lines, string Err, int Pid)> RunAsync(string script, string folder, params string[] arguments) =>
        RunWithPathAsync($"{_bin}:{Environment.GetEnvironmentVariable("PATH")}", script, folder, arguments);

    private async Task<(int Exit, string[] Lines, string Err, int Pid)> RunWithPathAsync(
        string path, string script, string folder, params string[] arguments)
    {
        var start = new ProcessStartInfo(script, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
            WorkingDirectory = folder,
        };
        start.Environment["PATH"] = path;
        start.Environment["LOG"] = Log;
        start.Environment.Remove("DOTNET_ROOT");
        var run = await Process.RunAndCaptureTextAsync(start);
        var lines = run.StandardOutput.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        return (run.ExitStatus.ExitCode, lines, run.StandardError, run.ProcessId);
    }

    private Task<string[]> BuildsAsync() => File.ReadAllLinesAsync(Log);
}
