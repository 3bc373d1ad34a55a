using System.Diagnostics;
using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Dev;

/// <summary>Starts a development cluster of real processes, stops it, and starts it again.</summary>
public sealed class Running
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(90);

    [Fact]
    public async Task A_cluster_starts_loses_a_node_stops_and_finds_its_data_again()
    {
        var dir = Terminal.TempDir();
        var ports = FreeBases();

        // Another program has the port of n2 for Redis clients.
        var redis = ports.Http + 4;
        using var other = new System.Net.Sockets.TcpListener(System.Net.IPAddress.Loopback, redis + 2);
        other.Start();
        string[] arguments =
        [
            "dev", "--data-dir", dir, "--resp-base", $"{redis}",
            "--http-base", $"{ports.Http}", "--rpc-base", $"{ports.Rpc}", "--router-port", $"{ports.Router}",
        ];
        Env env = new() { ["FLOTILLA_ENDPOINT"] = $"127.0.0.1:{ports.Router}" };
        using (var dev = new DevProcess(arguments))
        {
            await dev.WaitForAsync("Flotilla is ready", Patience);
            await dev.WaitForAsync($"redis://127.0.0.1:{redis + 1}", Patience);
            await dev.WaitForAsync($"serve no Redis clients: {redis + 2}", Patience);
            Assert.Equal((0, ""), await Terminal.RunAsync(["put", "hello", "-5"], env) is var put ? (put.Exit, put.Err) : default);
            await dev.WaitForAsync("Data and logs:", Patience);
            var pid = int.Parse(
                dev.Text.Split('\n')
                    .First(l => l.TrimStart().StartsWith("n2 ", StringComparison.Ordinal))
                    .Split("pid ")[1]);
            using (var node = Process.GetProcessById(pid))
            {
                node.Kill();
            }

            await dev.WaitForAsync("./flotilla node --node-id n2 ", Patience);
            Assert.Contains("n2 (pid", dev.Text, StringComparison.Ordinal);

            // A request to the killed node may end with exit code 6, an unknown outcome. The same put may be repeated.
            int exit;
            while ((exit = (await Terminal.RunAsync(["put", "after", "the kill"], env)).Exit) != 0)
            {
                Assert.Equal(6, exit);
            }

            Assert.Equal("-5\n", (await Terminal.RunAsync(["get", "hello"], env)).Out);
            Assert.Contains(
                "\tno\t",
                (await Terminal.RunAsync(["status"], env)).Out.Replace("no answer", "no", StringComparison.Ordinal),
                StringComparison.Ordinal);
            Assert.Equal(0, await dev.StopAsync("TERM"));
            Assert.Contains("The data is kept", dev.Text, StringComparison.Ordinal);
        }

        using (var again = new DevProcess(arguments))
        {
            await again.WaitForAsync("Flotilla is ready", Patience);
            Assert.Equal("the kill\n", (await Terminal.RunAsync(["get", "after"], env)).Out);

            // A killed process can't stop its children. They notice that it is gone.
            _ = await again.StopAsync("KILL");
            var deadline = Stopwatch.GetTimestamp();
            while ((await Terminal.RunAsync(["get", "after", "--timeout", "500ms"], env)).Exit != 5)
            {
                Assert.True(Stopwatch.GetElapsedTime(deadline) < Patience, "the children of a killed `dev` go on");
            }
        }

        // Only the owner may read what clients have stored, and the logs.
        const UnixFileMode others = (UnixFileMode)0b000_111_111;
        var made = new DirectoryInfo(dir).EnumerateFileSystemInfos("*", SearchOption.AllDirectories);
        Assert.All(made, static file => Assert.Equal(default, file.UnixFileMode & others));
    }

    [Fact]
    public async Task Nodes_that_are_restarted_by_hand_one_after_the_other_keep_their_router()
    {
        var ports = FreeBases();
        using var dev = new DevProcess(
        [
            "dev", "--nodes", "2", "--shards", "1", "--replicas", "2",
            "--data-dir", Terminal.TempDir(),
            "--http-base", $"{ports.Http}", "--rpc-base", $"{ports.Rpc}", "--router-port", $"{ports.Router}",
        ]);
        Env env = new() { ["FLOTILLA_ENDPOINT"] = $"127.0.0.1:{ports.Router}" };
        await dev.WaitForAsync("Data and logs:", Patience);
        var again = new List<DevProcess>();
        try
        {
            foreach (var name in new[] { "n1", "n2" })
            {
                KillNode(dev, name);
                await dev.WaitForAsync($"./flotilla node --node-id {name} ", Patience);
                var line = dev.Text.Split('\n').First(l => l.Contains($"./flotilla node --node-id {name} ", StringComparison.Ordinal));
                again.Add(new DevProcess(line.Trim().Split(' ')[1..]));
                await dev.WaitForAsync($"{name} is back", Patience);
            }

            Assert.Equal((0, ""), await Terminal.RunAsync(["put", "served", "by others"], env) is var put ? (put.Exit, put.Err) : default);
            await LabKnowsNodeStartedByHandAsync(ports.Router);
            Assert.Equal(0, await dev.StopAsync("TERM"));

            // These nodes belong to its cluster, so they end with it.
            Assert.All(await Task.WhenAll(again.Select(static node => node.EndAsync(Patience))), static exit => Assert.Equal(0, exit));
        }
        finally
        {
            again.ForEach(static process => process.Dispose());
        }
    }

    [Fact]
    public async Task The_next_start_takes_a_removed_node_another_mode_and_more_nodes()
    {
        var ports = FreeBases();
        string[] arguments =
        [
            "dev", "--data-dir", Terminal.TempDir(),
            "--http-base", $"{ports.Http}", "--rpc-base", $"{ports.Rpc}", "--router-port", $"{ports.Router}",
        ];
        Env env = new() { ["FLOTILLA_ENDPOINT"] = $"127.0.0.1:{ports.Router}", ["FLOTILLA_TIMEOUT"] = "30s" };
        using (var dev = new DevProcess([.. arguments, "--shards", "2"]))
        {
            await dev.WaitForAsync("Data and logs:", Patience);
            Assert.Equal(0, (await Terminal.RunAsync(["put", "hello", "world"], env)).Exit);
            Assert.Equal(0, (await Terminal.RunAsync(["remove-node", "n3"], env)).Exit);
            Assert.Equal(0, await dev.StopAsync("TERM"));
        }

        using var next = new DevProcess([.. arguments, "--mode", "chain", "--shards", "5", "--nodes", "4"]);
        await next.WaitForAsync("Data and logs:", Patience);
        Assert.Contains("--shards was 2 at the first start and counts; 5 has no effect", next.Text, StringComparison.Ordinal);
        Assert.Contains("  n4 ", next.Text, StringComparison.Ordinal);
        await Eventually.IsTrueAsync(
            async () => (await Terminal.RunAsync(["mode"], env)).Out.Split(": chain").Length == 3, "the router shows both shards in chain");
        Assert.Equal("world\n", (await Terminal.RunAsync(["get", "hello"], env)).Out);
        Assert.Equal(0, await next.StopAsync("TERM"));
    }

    [Fact]
    public async Task A_node_that_was_started_by_hand_is_watched_as_well()
    {
        var ports = FreeBases();
        using var dev = new DevProcess(
        [
            "dev", "--nodes", "2", "--shards", "1", "--replicas", "2",
            "--data-dir", Terminal.TempDir(),
            "--http-base", $"{ports.Http}", "--rpc-base", $"{ports.Rpc}", "--router-port", $"{ports.Router}",
        ]);
        await dev.WaitForAsync("Data and logs:", Patience);
        var byHand = new List<DevProcess>();
        try
        {
            KillNode(dev, "n1");
            await dev.WaitForAsync("./flotilla node --node-id n1 ", Patience);
            string[] line = dev.Text.Split('\n')
                .First(static l => l.Contains("./flotilla node --node-id n1 ", StringComparison.Ordinal))
                .Trim().Split(' ')[1..];
            byHand.Add(new DevProcess(line));
            await dev.WaitForAsync("n1 is back", Patience);
            _ = await byHand[0].StopAsync("KILL");
            await dev.WaitForAsync("n1 is gone again", Patience);
            await dev.WaitForAsync("./flotilla node --node-id n1 ", Patience, times: 2);
            byHand.Add(new DevProcess(line));
            await dev.WaitForAsync("n1 is back", Patience, times: 2);

            // The node started by hand counts only while it runs.
            KillNode(dev, "n2");
            await dev.WaitForAsync("./flotilla node --node-id n2 ", Patience);
            _ = await byHand[1].StopAsync("KILL");
            Assert.Equal(1, await dev.EndAsync(Patience));
            Assert.Contains("No node is left.", dev.Text, StringComparison.Ordinal);
        }
        finally
        {
            byHand.ForEach(static process => process.Dispose());
        }
    }

    [Fact]
    public async Task A_node_that_cannot_start_is_told_with_its_last_words()
    {
        var dir = Terminal.TempDir();
        var ports = FreeBases();
        await File.WriteAllTextAsync(Path.Combine(dir, "n1"), "a file where a directory should be", TestContext.Current.CancellationToken);
        using var dev = new DevProcess(
        [
            "dev", "--nodes", "1", "--replicas", "1",
            "--data-dir", dir,
            "--http-base", $"{ports.Http}", "--rpc-base", $"{ports.Rpc}", "--router-port", $"{ports.Router}",
        ]);
        Assert.Equal(1, await dev.EndAsync(Patience));
        Assert.Contains("n1 has ended with exit code 1", dev.Text, StringComparison.Ordinal);
        Assert.Contains("flotilla: ", dev.Text, StringComparison.Ordinal);
    }

    /// <summary>Kills the process of a node that <c>dev</c> has started.</summary>
    private static async Task LabKnowsNodeStartedByHandAsync(int router)
    {
        using var http = new HttpClient { Timeout = Patience };
        var hello = await FindAsync(http, $"http://127.0.0.1:{router}/console/events", "\"lab\":\"");
        var lab = $"http://{hello.Split("\"lab\":\"")[1].Split('"')[0]}/lab";
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n1\",\"state\":\"running\"}");
        Assert.Equal("n1 runs already.\n", await DoAsync("restart"));
        Assert.Contains("started in another terminal", await DoAsync("cut"), StringComparison.Ordinal);
        Assert.Equal("Done.\n", await DoAsync("pause"));
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n1\",\"state\":\"paused\"}");
        Assert.Equal("Done.\n", await DoAsync("resume"));
        _ = await FindAsync(http, $"{lab}/events", "{\"id\":\"n1\",\"state\":\"running\"}");

        async Task<string> DoAsync(string deed)
        {
            using var answer = await http.PostAsync($"{lab}/{deed}?node=n1", content: null, TestContext.Current.CancellationToken);
            return await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        }
    }

    /// <summary>Reads a stream of events until a line has the text, and returns the line.</summary>
    private static async Task<string> FindAsync(HttpClient http, string url, string text)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        limit.CancelAfter(Patience);
        using var reader = new StreamReader(await http.GetStreamAsync(url, limit.Token));
        while (await reader.ReadLineAsync(limit.Token) is { } line)
        {
            if (line.Contains(text, StringComparison.Ordinal))
            {
                return line;
            }
        }

        throw new EndOfStreamException($"{url} ended without {text}");
    }

    private static void KillNode(DevProcess dev, string name)
    {
        using var node = Process.GetProcessById(
            int.Parse(
                dev.Text.Split('\n')
                    .First(l => l.TrimStart().StartsWith(name + " ", StringComparison.Ordinal))
                    .Split("pid ")[1]));
        node.Kill();
    }

    private static (int Http, int Rpc, int Router) FreeBases()
    {
        // Looks for three free ports in a row, far from those of the system and of the suites that run meanwhile.
        var random = new Random();
        while (true)
        {
            var start = random.Next(17_000, 19_800);
            if (Enumerable.Range(start, 21).All(IsFree))
            {
                return (start, start + 9, start + 20);
            }
        }
    }

    private static bool IsFree(int port)
    {
        try
        {
            using var listener = new System.Net.Sockets.TcpListener(System.Net.IPAddress.Loopback, port);
            listener.Start();
            return true;
        }
        catch (System.Net.Sockets.SocketException)
        {
            return false;
        }
    }

    /// <summary>The command as a process without a terminal. Collects the text of both output streams.</summary>
    private sealed class DevProcess : IDisposable
    {
        private readonly Process _process;
        private readonly StringBuilder _text = new();
        private readonly SemaphoreSlim _more = new(0);

        public DevProcess(string[] arguments)
        {
            _process = Process.Start(
                new ProcessStartInfo("dotnet", [Path.Combine(AppContext.BaseDirectory, "flotilla.dll"), .. arguments])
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

        public async Task WaitForAsync(string words, TimeSpan patience, int times = 1)
        {
            var started = Stopwatch.GetTimestamp();
            while (Text.Split(words).Length <= times)
            {
                var left = patience - Stopwatch.GetElapsedTime(started);
                Assert.True(left > TimeSpan.Zero && !_process.HasExited, $"never said '{words}':\n{Text}");
                _ = await _more.WaitAsync(TimeSpan.FromSeconds(1));
            }
        }

        public async Task<int> StopAsync(string signal)
        {
            using var kill = Process.Start("kill", [$"-{signal}", $"{_process.Id}"]);
            await kill.WaitForExitAsync();
            return await EndAsync(Patience);
        }

        public async Task<int> EndAsync(TimeSpan patience)
        {
            using var late = new CancellationTokenSource(patience);
            await _process.WaitForExitAsync(late.Token);
            return _process.ExitCode;
        }

        public void Dispose()
        {
            if (!_process.HasExited)
            {
                _process.Kill();
            }

            _process.Dispose();
            _more.Dispose();
        }

        private void Take(string? line)
        {
            lock (_text)
            {
                _ = _text.Append(line).Append('\n');
            }

            _ = _more.Release();
        }
    }
}
