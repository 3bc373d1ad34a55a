using Flotilla.Shards.State.Watching;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>
/// A watcher that keeps all events. It checks that the versions of each key grow, so it gets no write twice.
/// </summary>
internal sealed class WatchLog : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly List<WatchEvent> _events = [];
    private readonly Dictionary<string, Version> _last = new(StringComparer.Ordinal);
    private CancellationTokenSource _stop = new();
    private IWatchStream _stream;
    private Task _reading;

    private WatchLog(IWatchStream stream)
    {
        _stream = stream;
        _reading = Machine.Current.Pool.Run(ReadAsync);
    }

    /// <summary>All events so far.</summary>
    public IReadOnlyList<WatchEvent> Events
    {
        get
        {
            lock (_gate)
            {
                return [.. _events];
            }
        }
    }

    public string Cursor => _stream.Cursor;

    public static async Task<WatchLog> StartAsync(IWatches watches, string prefix = "", string? from = null) =>
        new(await OpenAsync(watches, prefix, from));

    public static async Task<IWatchStream> OpenAsync(IWatches watches, string prefix = "", string? from = null)
    {
        var opening = await watches.OpenAsync(new WatchRequest(new EventFilter(Bytes(prefix), IsKey: false), from), CancellationToken.None);
        Assert.True(opening.Outcome == WatchOutcome.Open, $"{opening.Outcome}: {opening.Detail}");
        return WholeNode.Beside(watches, opening.Stream!);
    }

    /// <summary>Ends the watch. Returns the cursor to continue from.</summary>
    public async Task<string> StopAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _reading;
        var cursor = _stream.Cursor;
        await _stream.DisposeAsync();
        return cursor;
    }

    /// <summary>Ends a watch of all keys, and continues it elsewhere from its cursor.</summary>
    public async Task ContinueAtAsync(IWatches watches)
    {
        _stream = await OpenAsync(watches, from: await StopAsync());
        _stop.Dispose();
        _stop = new();
        _reading = Machine.Current.Pool.Run(ReadAsync);
    }

    /// <summary>Every write that has succeeded comes without delay.</summary>
    public Task HasAllAsync(Writers writers) => Claim.WithinAsync(
        0.1, () => !writers.Acknowledged.Except(Events.Select(static e => (Text(e.Key), e.Version))).Any(), "every write has come");

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        _stop.Dispose();
    }

    private async Task ReadAsync()
    {
        while (!_stop.IsCancellationRequested)
        {
            while (_stream.TryTake() is { } read)
            {
                lock (_gate)
                {
                    var key = Text(read.Key);
                    if (read.Kind == ShardEventKind.Put)
                    {
                        Assert.True(
                            !_last.TryGetValue(key, out var last) || last.CompareTo(read.Version) < 0,
                            $"{key}: {read.Version} came after {_last.GetValueOrDefault(key)}");
                        _last[key] = read.Version;
                    }

                    _events.Add(read);
                }
            }

            Assert.Equal(WatchEnd.None, _stream.End);
            await _stream.WaitAsync(TimeSpan.FromSeconds(1), _stop.Token);
        }
    }
}
