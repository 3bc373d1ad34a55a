using System.Diagnostics;
using System.Globalization;
using System.Text;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Runs the built command as a process, and checks exit codes, streams and signals.</summary>
public sealed class Real_processes
{
    private static string Program => ShellLine.Word(WorkTree.Program);

    [Fact, Slow]
    public async Task Exit_codes_and_streams_are_those_of_the_contract()
    {
        await using var server = await NodeProxy.StartAsync();
        var put = await RunAsync(server, "put", "k", "-5");
        Assert.Equal((0, $"OK {server.VersionOf("k")}\n", ""), put);
        Assert.Equal((0, "-5\n", ""), await RunAsync(server, "get", "k"));
        Assert.Equal((3, "", "not found\n"), await RunAsync(server, "get", "none"));
        Assert.Equal(2, (await RunAsync(server, "nonsense")).Exit);
        Assert.Equal(2, (await RunAsync(server)).Exit);
    }

    [Fact, Slow]
    public async Task A_reader_that_has_seen_enough_is_no_failure()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set(Enumerable.Range(0, 3000).Select(static i => $"k{i}"), Encoding.ASCII.GetBytes(new string('x', 1000)));
        using var process = Start(server, "scan");
        Assert.StartsWith(
            "k0\t",
            await process.StandardOutput.ReadLineAsync(TestContext.Current.CancellationToken),
            StringComparison.Ordinal);
        process.StandardOutput.Close();
        await process.WaitForExitAsync(TestContext.Current.CancellationToken);
        Assert.Equal((0, ""), (process.ExitCode, await process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken)));
    }

    [Fact, Slow]
    public async Task An_interrupt_ends_a_load_cleanly_and_it_goes_on_later()
    {
        Needs.Linux();
        await using var server = await NodeProxy.StartAsync();
        var file = Path.Combine(Terminal.TempDir(), "big.tsv");
        await File.WriteAllTextAsync(
            file,
            string.Concat(Enumerable.Range(0, 3000).Select(i => $"k{i}\tv\n")),
            TestContext.Current.CancellationToken);
        var enough = new TaskCompletionSource();
        var gate = new TaskCompletionSource();
        server.Script = _ =>
        {
            if (server.Applied.IsEmpty)
            {
                return null;
            }

            enough.TrySetResult();

            // The load must not finish before it has handled the signal.
            return gate.Task.IsCompleted ? new Twist.Refuse(429, "overloaded", RetryAfter: "60") : new Twist.Wait(gate.Task);
        };
        using (var process = Start(server, "load", file, "--clients", "4"))
        {
            await enough.Task.WaitAsync(TestContext.Current.CancellationToken);
            Signals.Send(process.Id, "INT");
            gate.SetResult();
            await process.WaitForExitAsync(TestContext.Current.CancellationToken);
            Assert.Equal(130, process.ExitCode);
            Assert.Contains(
                "Run the same command again",
                await process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken),
                StringComparison.Ordinal);
        }

        server.Script = static _ => null;
        Assert.Equal(0, (await RunAsync(server, "load", file)).Exit);
        Assert.Equal(3000, server.Count);
    }

    [Fact, Slow]
    public async Task Arguments_that_are_no_UTF8_are_refused_instead_of_becoming_one_another()
    {
        Needs.Linux();
        await using var server = await NodeProxy.StartAsync();
        foreach (var command in new[] { "put \"$k\" one", "put k \"$k\"", "get \"$k\"", "scan --prefix \"$k\"" })
        {
            var said = await ShellAsync(server, $"k=$(printf 'caf\\351'); exec dotnet {Program} {command}");
            Assert.Equal((2, ""), (said.Exit, said.Out));
            Assert.Contains("is not valid UTF-8", said.Err, StringComparison.Ordinal);
        }

        Assert.Equal(2, (await ShellAsync(server, $"FLOTILLA_PREFIX=$(printf 'caf\\351') exec dotnet {Program} scan")).Exit);
        Assert.Equal(0, (await ShellAsync(server, $"exec dotnet {Program} put caf\uFFFD one")).Exit);
        Assert.Equal((1, "one"), (server.Count, server.Get("caf\uFFFD")));
    }

    [Fact]
    public async Task A_named_pipe_is_read_as_standard_input_is()
    {
        Needs.Linux();
        await using var server = await NodeProxy.StartAsync();
        var said = await ShellAsync(server, $"exec dotnet {Program} load <(printf 'a\\t1\\nb\\t2\\n')");
        Assert.Equal((0, "2"), (said.Exit, server.Get("b")));
    }

    [Fact, Slow]
    public async Task A_packed_file_that_was_truncated_is_refused_as_a_whole()
    {
        Needs.Linux();
        await using var server = await NodeProxy.StartAsync();
        var file = Path.Combine(Terminal.TempDir(), "cut.tsv.gz");
        _ = await ShellAsync(server, $"seq 1 9000 | sed 's/.*/k&\\tv/' | gzip | head -c 9000 > '{file}'");
        var load = await RunAsync(server, "load", file, "--skip-bad");
        Assert.Equal((1, 0), (load.Exit, server.Count));
        Assert.Contains("compressed with gzip, and is damaged or truncated", load.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("DOTNET_SYSTEM_IO_DISABLEFILELOCKING=1 flock -n '{0}/lock'", "is in use by pid")]
    [InlineData("strace -f -q -e trace=flock -e inject=flock:error=ENOLCK -o /dev/null", "Without a lock two processes could write there")]
    [Trait("Hazard", "17")]
    public async Task A_data_directory_that_can_not_be_locked_is_refused(string under, string said)
    {
        Needs.Program("flock", "util-linux");
        if (under.StartsWith("strace", StringComparison.Ordinal))
        {
            Needs.Strace();
        }

        await using var server = await NodeProxy.StartAsync();
        var data = Terminal.TempDir();
        var (http, rpc) = (Loopback.ReservePort(), Loopback.ReservePort());
        var node = $"node --node-id a --http 127.0.0.1:{http} --rpc 127.0.0.1:{rpc} --data-dir '{data}'";
        var refused = await ShellAsync(server, $"{string.Format(CultureInfo.InvariantCulture, under, data)} dotnet {Program} {node}");
        Assert.Equal(1, refused.Exit);
        Assert.Contains(said, refused.Err, StringComparison.Ordinal);
        Assert.False(File.Exists(Path.Combine(data, "identity.json")));
    }

    private static Process Start(NodeProxy server, params string[] arguments) =>
        Start("dotnet", [WorkTree.Program, .. arguments], server);

    private static Process Start(string program, string[] arguments, NodeProxy server)
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            RedirectStandardInput = true,
            UseShellExecute = false,
        };
        start.Environment["FLOTILLA_ENDPOINT"] = server.Url;
        return Process.Start(start)!;
    }

    private static Task<(int Exit, string Out, string Err)> RunAsync(NodeProxy server, params string[] arguments) =>
        EndAsync(Start(server, arguments));

    private static Task<(int Exit, string Out, string Err)> ShellAsync(NodeProxy server, string line) =>
        EndAsync(Start("bash", ["-c", line], server));

    private static async Task<(int Exit, string Out, string Err)> EndAsync(Process started)
    {
        using var process = started;
        var output = process.StandardOutput.ReadToEndAsync();
        var error = process.StandardError.ReadToEndAsync();
        await process.WaitForExitAsync();
        return (process.ExitCode, await output, await error);
    }
}
