using System.Diagnostics;

namespace Flotilla.Testing.Servers;

/// <summary>A <c>redis-server</c> on loopback ports.</summary>
internal sealed class RealRedis : IAsyncDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("flotilla-redis-").FullName;
    private Process _process = null!;
    private RedisConnection _connection = null!;

    public int Port { get; private set; }

    /// <summary>For the setting that has the value <c>PORT</c>. One with the value <c>BUS</c> gets a third port.</summary>
    public int OtherPort { get; private set; }

    public string Url => $"redis://127.0.0.1:{Port}";

    /// <summary>Starts the Redis on the <c>PATH</c>.</summary>
    public static Task<RealRedis> StartAsync(params string[] settings)
    {
        Needs.Redis();
        return StartProgramAsync("redis-server", settings);
    }

    /// <summary>Starts the Redis of <see cref="Needs.NewRedis"/>.</summary>
    public static Task<RealRedis> StartNewAsync()
    {
        Needs.NewRedis();
        return StartProgramAsync(Path.Combine(WorkTree.Root, Needs.NewRedisServer), []);
    }

    /// <summary>Runs commands whose words are separated by spaces. Returns the last reply.</summary>
    public async Task<string> DoAsync(params string[] commands)
    {
        var reply = "";
        foreach (var command in commands)
        {
            reply = await CallAsync(command.Split(' '));
        }

        return reply;
    }

    /// <summary>Runs Lua, in which <c>r</c> calls Redis. Its strings may have any bytes.</summary>
    public Task LuaAsync(string script) => CallAsync("EVAL", $"local r = redis.call {script}", "0");

    public Task FillAsync(int keys) => LuaAsync($"for i = 1, {keys} do r('SET', 'key' .. i, i) end");

    public async ValueTask DisposeAsync()
    {
        _connection.Dispose();
        _process.Kill();
        await _process.WaitForExitAsync();
        _process.Dispose();
        Directory.Delete(_folder, recursive: true);
    }

    private static async Task<RealRedis> StartProgramAsync(string program, string[] settings)
    {
        var redis = new RealRedis();
        await redis.RunAsync(program, settings);
        redis._connection = await RedisConnection.OpenAsync(redis.Port);
        return redis;
    }

    private async Task<string> CallAsync(params string[] command)
    {
        var reply = await _connection.CallAsync(command);
        Assert.False(reply is null or ['-', ..], $"{command[0]}: {reply}");
        return reply;
    }

    private async Task RunAsync(string program, string[] settings)
    {
        (Port, OtherPort) = (TestPorts.Next(), TestPorts.Next());
        string[] arguments =
        [
            "--bind", "127.0.0.1", "--port", $"{Port}", "--dir", _folder, "--save", "",
            .. settings.Select(word => word is "PORT" ? $"{OtherPort}" : word is "BUS" ? $"{TestPorts.Next()}" : word),
        ];
        var start = new ProcessStartInfo(program, arguments) { RedirectStandardOutput = true, UseShellExecute = false };
        start.Environment["LC_ALL"] = "C"; // SORT ALPHA depends on it.
        _process = Process.Start(start)!;
        var log = "";
        while (await _process.StandardOutput.ReadLineAsync(TestContext.Current.CancellationToken) is { } line)
        {
            if (line.Contains("Ready to accept connections", StringComparison.Ordinal))
            {
                return;
            }

            log += line + "\n";
        }

        _process.Dispose();
        Assert.Fail($"redis-server has ended: {log}");
    }
}
