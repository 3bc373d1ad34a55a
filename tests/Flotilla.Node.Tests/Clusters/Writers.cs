using System.Collections.Concurrent;
using System.Globalization;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Clients that write all the time, each to keys of its own, and remember which writes succeeded.</summary>
internal sealed class Writers : IAsyncDisposable
{
    private const int Clients = 8;

    private readonly Machine _machine = Machine.Current;
    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentDictionary<string, string> _promised = new(StringComparer.Ordinal);
    private readonly ConcurrentBag<(TimeSpan At, ResultCode Code, string? Detail)> _failures = [];
    private readonly ConcurrentQueue<(string Key, Version Version)> _acknowledged = [];
    private readonly long _began = Machine.Current.GetTimestamp();
    private readonly Task[] _clients;

    /// <param name="gateways">The gateways that the clients use in turn.</param>
    public Writers(params IGateway[] gateways) =>
        _clients = [.. Enumerable.Range(0, Clients).Select(i => _machine.Pool.Run(() => WriteAsync(i, gateways[i % gateways.Length])))];

    /// <summary>How long each client waits between two writes. At first all together make nearly 400 writes a second.</summary>
    public TimeSpan Pause { get; set; } = TimeSpan.FromMilliseconds(20);

    /// <summary>The writes that succeeded.</summary>
    public IReadOnlyCollection<(string Key, Version Version)> Acknowledged => _acknowledged;

    /// <summary>How many they are.</summary>
    public int Count => _acknowledged.Count;

    /// <summary>The longest time that a write took.</summary>
    public TimeSpan Longest { get; private set; }

    /// <summary>How long they have been writing.</summary>
    public TimeSpan Elapsed => _machine.GetElapsedTime(_began);

    /// <summary>Writes that failed or have an unknown outcome, and when.</summary>
    public IReadOnlyCollection<(TimeSpan At, ResultCode Code, string? Detail)> Failures => _failures;

    /// <summary>
    /// Checks that this many more writes succeed, at no less than half their usual rate, after a stall of at most <c>stall</c> seconds.
    /// </summary>
    public Task MoreAsync(int writes, double stall = 0)
    {
        var until = Count + writes;
        return Claim.WithinAsync(stall + (2 * Pause.TotalSeconds * (writes + Clients) / Clients), () => Count >= until, "writes go on");
    }

    /// <summary>Stops the clients, and checks that no successful write is lost.</summary>
    public async Task CheckAsync(IGateway gateway)
    {
        await StopAsync();
        foreach (var (key, value) in _promised)
        {
            // A later write of the same key with an unknown outcome may have been executed.
            var found = await gateway.ReadAsync(key);
            Assert.True(
                found is not null && long.Parse(found, CultureInfo.InvariantCulture) >= long.Parse(value, CultureInfo.InvariantCulture),
                $"{key}: promised {value}, found {found}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        _stop.Dispose();
    }

    /// <summary>Stops the clients, and waits for their last answers.</summary>
    public async Task StopAsync()
    {
        await _machine.CancelAsync(_stop);
        await Waits.All(_clients);
    }

    private async Task WriteAsync(int client, IGateway gateway)
    {
        for (long i = 0; !_stop.IsCancellationRequested; i++)
        {
            var key = $"w{client}/{i % 100}";
            var value = i.ToString(CultureInfo.InvariantCulture);
            var at = Elapsed;
            var answer = await gateway.PutAsync(key, value);
            Longest = Elapsed - at > Longest ? Elapsed - at : Longest;
            if (answer.Result.Code == ResultCode.Ok)
            {
                _promised[key] = value;
                _acknowledged.Enqueue((key, answer.Result.Version));
            }
            else
            {
                _failures.Add((at, answer.Result.Code, answer.Detail));
            }

            await _machine.Delay(Pause);
        }
    }
}
