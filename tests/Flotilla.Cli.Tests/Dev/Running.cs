using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Dev;

/// <summary>Starts a development cluster of real processes, stops it, and starts it again.</summary>
[Slow]
public sealed class Running : IDisposable
{
    private readonly string _dir = Terminal.TempDir();
    private readonly int _http = TestPorts.Next(208); // Up to the last Sentinel port.
    private readonly List<DevProcess> _started = [];

    private int Router => _http + 20;

    private Env Env => Env.Real($"127.0.0.1:{Router}");

    public void Dispose() => _started.ForEach(static process => process.Dispose());

    [Fact]
    public async Task A_cluster_starts_loses_a_node_stops_and_finds_its_data_again_with_another_mode_and_more_nodes()
    {
        Needs.Linux();
        // Another program has the port of n2 for Redis clients, and a Redis Sentinel has that of n3 for its clients.
        var redis = _http + 4;
        using var other = new TcpListener(IPAddress.Loopback, redis + 2);
        other.Start();
        using var otherSentinel = new TcpListener(IPAddress.Loopback, redis + 203);
        otherSentinel.Start();
        var dev = Dev("--shards", "2", "--resp-base", $"{redis}", "--resp-sentinel-name", "mymaster");
        await dev.WaitForAsync("Flotilla is ready");
        await dev.WaitForAsync($"redis://127.0.0.1:{redis + 1}");
        await dev.WaitForAsync($"serve no Redis clients: {redis + 2}, {redis + 203} ");
        await dev.WaitForAsync($"sentinel {redis + 201}");
        using (var sentinel = await RedisConnection.OpenAsync(redis + 201))
        {
            await Eventually.IsTrueAsync(
                async () => await sentinel.CallAsync("SENTINEL", "get-master-addr-by-name", "mymaster") == $"*[$127.0.0.1 ${redis + 3}]",
                "the Sentinel names the second node that serves Redis clients");
        }

        await PutAsync("hello", "-5");
        await KillAsync(dev, "n3");
        Assert.Contains("n3 (pid", dev.Text, StringComparison.Ordinal);
        await PutAsync("after", "the kill");
        Assert.Equal("-5\n", (await Terminal.RunAsync(["get", "hello"], Env)).Out);

        // Only a real time limit ends the question to the dead node.
        Assert.Matches("\tno( answer)?\t", (await Terminal.RunAsync(["status"], Env.With(TimeProvider.System))).Out);

        // A node that was started by hand belongs to the cluster, so it exits when the cluster stops.
        var byHand = await StartByHandAsync(dev, "n3");
        await LabKnowsNodeStartedByHandAsync(Router);
        Assert.Equal(0, (await Terminal.RunAsync(["remove-node", "n3"], Env)).Exit);
        Assert.Equal((0, 0), (await dev.StopAsync("TERM"), await byHand.EndAsync()));
        Assert.Contains("The data is kept", dev.Text, StringComparison.Ordinal);

        var next = Dev("--mode", "chain", "--shards", "5", "--nodes", "4", "--resp-base", "off");
        await next.WaitForAsync("Data and logs:");
        Assert.Contains("--shards was 2 at the first start and still applies; 5 has no effect", next.Text, StringComparison.Ordinal);
        Assert.Contains("  n4 ", next.Text, StringComparison.Ordinal);
        await Eventually.IsTrueAsync(
            async () => (await Terminal.RunAsync(["mode"], Env)).Out.Split(": chain").Length == 3, "the router shows both shards in chain");
        Assert.Equal("the kill\n", (await Terminal.RunAsync(["get", "after"], Env)).Out);

        // A killed process can't stop its children. They notice that it is gone.
        _ = await next.StopAsync("KILL");
        await Eventually.IsTrueAsync(
            () => new[] { Router, _http + 1, _http + 2, _http + 3, _http + 4 }.All(IsFree),
            "the children of a killed `dev` have ended");

        // Only the owner may read what clients have stored, and the logs.
        const UnixFileMode others = (UnixFileMode)0b000_111_111;
        var made = new DirectoryInfo(_dir).EnumerateFileSystemInfos("*", SearchOption.AllDirectories);
        Assert.All(made, static file => Assert.Equal(default, file.UnixFileMode & others));
    }

    [Fact]
    public async Task Nodes_that_are_restarted_by_hand_are_watched_and_keep_their_router_while_one_of_them_runs()
    {
        Needs.Linux();
        var dev = Dev("--nodes", "2", "--shards", "1", "--replicas", "2", "--resp-base", "off");
        await dev.WaitForAsync("Data and logs:");
        await KillAsync(dev, "n1");
        _ = await (await StartByHandAsync(dev, "n1")).StopAsync("KILL");
        await dev.WaitForAsync("n1 is gone again");
        var first = await StartByHandAsync(dev, "n1", times: 2);
        await KillAsync(dev, "n2");
        var second = await StartByHandAsync(dev, "n2");
        await PutAsync("served", "by others");

        await Task.WhenAll(first.StopAsync("KILL"), second.StopAsync("KILL"));
        Assert.Equal(1, await dev.EndAsync());
        Assert.Contains("No node is left.", dev.Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_node_that_cannot_start_is_told_with_its_last_words()
    {
        await File.WriteAllTextAsync(Path.Combine(_dir, "n1"), "a file where a directory should be", TestContext.Current.CancellationToken);
        var dev = Dev("--nodes", "1", "--replicas", "1", "--resp-base", "off");
        Assert.Equal(1, await dev.EndAsync());
        Assert.Contains("n1 exited with code 1", dev.Text, StringComparison.Ordinal);
        Assert.Contains("flotilla: ", dev.Text, StringComparison.Ordinal);
    }

    private DevProcess Start(string[] arguments)
    {
        _started.Add(new DevProcess(arguments));
        return _started[^1];
    }

    private DevProcess Dev(params string[] flags) => Start(
    [
        "dev", "--data-dir", _dir, "--http-base", $"{_http}", "--rpc-base", $"{_http + 9}", "--router-port", $"{Router}",
        .. flags,
    ]);

    private async Task PutAsync(string key, string value) =>
        Assert.Equal((0, ""), await Terminal.RunAsync(["put", key, value], Env) is var put ? (put.Exit, put.Err) : default);

    /// <summary>Runs the command line that <c>dev</c> prints for a node that has ended, and waits until <c>dev</c> has noticed.</summary>
    private async Task<DevProcess> StartByHandAsync(DevProcess dev, string name, int times = 1)
    {
        var words = $"./flotilla node --node-id {name} ";
        await dev.WaitForAsync(words, times);
        var printed = dev.Text.Split('\n').First(line => line.Contains(words, StringComparison.Ordinal));
        var node = Start([.. Terminal.Words(printed.Trim())[1..].Select(static word => word.Trim('\''))]);
        await dev.WaitForAsync($"{name} is back", times);
        return node;
    }

    private static async Task LabKnowsNodeStartedByHandAsync(int router)
    {
        using var http = new HttpClient();
        var hello = await FindAsync(http, $"http://127.0.0.1:{router}/console/events", "\"lab\":\"");
        var lab = $"http://{hello.Split("\"lab\":\"")[1].Split('"')[0]}/lab";
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n3\",\"state\":\"running\"}");
        Assert.Equal("n3 is already running.\n", await DoAsync("restart"));
        Assert.Contains("started in another terminal", await DoAsync("cut"), StringComparison.Ordinal);
        Assert.Equal("Done.\n", await DoAsync("pause"));
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n3\",\"state\":\"paused\"}");
        Assert.Equal("Done.\n", await DoAsync("resume"));
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n3\",\"state\":\"running\"}");

        async Task<string> DoAsync(string deed)
        {
            using var answer = await http.PostAsync($"{lab}/{deed}?node=n3", content: null, TestContext.Current.CancellationToken);
            return await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        }
    }

    /// <summary>Reads a stream of events until a line has the text, and returns the line.</summary>
    private static async Task<string> FindAsync(HttpClient http, string url, string text)
    {
        var cancel = TestContext.Current.CancellationToken;
        using var reader = new StreamReader(await http.GetStreamAsync(url, cancel));
        while (await reader.ReadLineAsync(cancel) is { } line)
        {
            if (line.Contains(text, StringComparison.Ordinal))
            {
                return line;
            }
        }

        throw new EndOfStreamException($"{url} ended without {text}");
    }

    /// <summary>Kills the process of a node that <c>dev</c> has started, and waits until <c>dev</c> says how to start it again.</summary>
    private static async Task KillAsync(DevProcess dev, string name)
    {
        var line = dev.Text.Split('\n').First(line => line.TrimStart().StartsWith(name + " ", StringComparison.Ordinal));
        using var node = Process.GetProcessById(int.Parse(line.Split("pid ")[1]));
        node.Kill();
        await dev.WaitForAsync($"./flotilla node --node-id {name} ");
    }

    private static bool IsFree(int port)
    {
        try
        {
            using var listener = new TcpListener(IPAddress.Loopback, port);
            listener.Start();
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    /// <summary>The command as a process without a terminal. Collects the text of both output streams.</summary>
    private sealed class DevProcess : IDisposable
    {
        private readonly Process _process;
        private readonly StringBuilder _text = new();
        private readonly Notifier _said = new();
        private int _openStreams = 2;

        public DevProcess(string[] arguments)
        {
            _process = Process.Start(
                new ProcessStartInfo("dotnet", [WorkTree.Program, .. arguments])
                {
                    RedirectStandardOutput = true,
                    RedirectStandardError = true,
                    RedirectStandardInput = true,
                    UseShellExecute = false,
                })!;
            _process.OutputDataReceived += (_, line) => Take(line.Data);
            _process.ErrorDataReceived += (_, line) => Take(line.Data);
            _process.BeginOutputReadLine();
            _process.BeginErrorReadLine();
        }

        public string Text
        {
            get
            {
                lock (_text)
                {
                    return _text.ToString();
                }
            }
        }

        public async Task WaitForAsync(string words, int times = 1)
        {
            await _said.UntilAsync(() => Text.Split(words).Length > times || _openStreams == 0, $"it says '{words}'");
            Assert.True(Text.Split(words).Length > times, $"never said '{words}':\n{Text}");
        }

        public async Task<int> StopAsync(string signal)
        {
            Signals.Send(_process.Id, signal);
            return await EndAsync();
        }

        public async Task<int> EndAsync()
        {
            await _process.WaitForExitAsync(TestContext.Current.CancellationToken);
            return _process.ExitCode;
        }

        public void Dispose()
        {
            if (!_process.HasExited)
            {
                _process.Kill();
            }

            _process.Dispose();
        }

        private void Take(string? line)
        {
            lock (_text)
            {
                _ = _text.Append(line).Append('\n');
                _openStreams -= line is null ? 1 : 0;
            }

            _said.Notify();
        }
    }
}
