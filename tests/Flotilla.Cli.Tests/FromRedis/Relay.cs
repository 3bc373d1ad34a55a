using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>What becomes of a command.</summary>
public enum Fate
{
    Passed,
    Cut,
    Swallowed,
}

/// <summary>Stands in front of a Redis, so that a test can act at an exact point of a copy.</summary>
internal sealed class Relay : IAsyncDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentBag<Task> _connections = [];
    private readonly Task _accepting;
    private int _scans;
    private long _replyBytes;

    public Relay(RealRedis to)
    {
        To = to;
        _listener.Start();
        _accepting = AcceptAsync();
    }

    /// <summary>Where new connections lead.</summary>
    public RealRedis To { get; set; }

    /// <summary>Called before each SCAN with its number, from 1.</summary>
    public Func<int, Task<Fate>> OnScan { get; set; } = static _ => Task.FromResult(Fate.Passed);

    /// <summary>Called with the bytes of commands, before Redis gets them.</summary>
    public Func<string, Task> OnCommands { get; init; } = static _ => Task.CompletedTask;

    /// <summary>Changes the bytes of commands, so that Redis can stand in for another server.</summary>
    public Func<string, string> Rewrite { get; set; } = static commands => commands;

    public long ReplyBytes => Interlocked.Read(ref _replyBytes);

    public string Url => $"redis://{_listener.LocalEndpoint}";

    /// <summary>
    /// A <see cref="Rewrite"/> that answers whole commands by Lua scripts, in which <c>r</c> calls Redis. So the tests' Redis can stand in
    /// for a newer one.
    /// </summary>
    public static Func<string, string> Answering(params (string Command, string Lua)[] answers)
    {
        return commands => answers.Aggregate(commands, static (text, answer) => text.Replace(
            Encode(answer.Command.Split(' ')), Encode(["EVAL", $"local r = redis.call {answer.Lua}", "0"]), StringComparison.Ordinal));

        static string Encode(string[] words) =>
            $"*{words.Length}\r\n{string.Concat(words.Select(static word => $"${word.Length}\r\n{word}\r\n"))}";
    }

    /// <summary>Acts before one SCAN.</summary>
    public void AtScan(int number, Fate fate, Func<Task>? act = null) => OnScan = async scan =>
    {
        await (scan == number && act is not null ? act() : Task.CompletedTask);
        return scan == number ? fate : Fate.Passed;
    };

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _accepting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Task.WhenAll(_connections).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _listener.Dispose();
        _stop.Dispose();
    }

    private async Task AcceptAsync()
    {
        while (true)
        {
            _connections.Add(ServeAsync(await _listener.AcceptTcpClientAsync(_stop.Token)));
        }
    }

    private async Task ServeAsync(TcpClient accepted)
    {
        using var client = accepted;
        using var server = new TcpClient();
        await server.ConnectAsync(IPAddress.Loopback, To.Port, _stop.Token);
        client.NoDelay = server.NoDelay = true;
        var (near, far) = (client.GetStream(), server.GetStream());
        await Task.WhenAny(PassAsync(near, far, isCommands: true), PassAsync(far, near, isCommands: false));
    }

    // A SCAN is sent alone, so it arrives in a single read.
    private async Task PassAsync(Stream from, Stream to, bool isCommands)
    {
        var buffer = new byte[64 << 10];
        while (await from.ReadAsync(buffer, _stop.Token) is > 0 and var read)
        {
            var isScan = isCommands && buffer.AsSpan(0, read).IndexOf("\r\nSCAN\r\n"u8) >= 0;
            var fate = isScan ? await OnScan(Interlocked.Increment(ref _scans)) : Fate.Passed;
            if (fate == Fate.Cut)
            {
                return;
            }

            await (isCommands ? OnCommands(Encoding.Latin1.GetString(buffer, 0, read)) : Task.CompletedTask);
            Interlocked.Add(ref _replyBytes, isCommands ? 0 : read);
            var passed = buffer.AsMemory(0, fate == Fate.Passed ? read : 0);
            passed = isCommands ? Encoding.Latin1.GetBytes(Rewrite(Encoding.Latin1.GetString(passed.Span))) : passed;
            await to.WriteAsync(passed, _stop.Token);
        }
    }
}
