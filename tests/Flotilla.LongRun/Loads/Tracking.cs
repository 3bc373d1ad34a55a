using System.Collections.Concurrent;
using System.Diagnostics;
using Flotilla.Client;
using Flotilla.LongRun.Cluster;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Loads;

/// <summary>
/// A Redis client at each node caches counters that others increment. No cache keeps an old value for longer than a fault has an effect.
/// Each counter changes only about once a minute, so that a later invalidation does not hide a lost one.
/// </summary>
internal sealed class Tracking(Fleet fleet, FlotillaDatabase db) : Load, IDisposable
{
    private const int Writers = 5;

    private static readonly string[] Keys = [.. Enumerable.Range(0, 300).Select(static number => $"shop/tracked/{number}")];

    private readonly ConcurrentDictionary<(string Key, long Value), long> _replacedAt = [];
    private readonly TrackingConnection?[] _connections = new TrackingConnection?[fleet.Nodes.Count];
    private long _hits;
    private long _misses;

    protected override Step[] Steps =>
    [
        new(Writers, 5, (_, random) => IncrementAsync(random)),
        new(_connections.Length, 120, ReadAsync),
        new(1, 1, (_, _) => CheckCachesAsync()),
    ];

    public override Task PrepareAsync() => Task.WhenAll(Keys.Select(key => db.PutAsync(key, "0").AsTask()));

    public override async Task<string> CheckAsync()
    {
        await CheckCachesAsync();
        foreach (var (node, connection) in fleet.Nodes.Zip(_connections).Where(static pair => pair.First.IsMember))
        {
            await CheckInvalidationAsync(node, connection);
        }

        Claim.That(_hits > _misses / 2, $"only {_hits} reads were cached, and {_misses} were not");
        return $"no cache kept a value after {_replacedAt.Count:N0} writes; {_hits:N0} reads were cached, and {_misses:N0} were not";
    }

    public void Dispose() => Array.ForEach(_connections, static connection => connection?.Dispose());

    private async Task IncrementAsync(Random random)
    {
        var key = Keys[random.Next(Keys.Length)];
        var sum = await db.IncrementAsync(key);
        _replacedAt[(key, sum - 1)] = Stopwatch.GetTimestamp();
    }

    private async Task ReadAsync(int client, Random random)
    {
        var key = Keys[random.Next(Keys.Length)];
        try
        {
            var connection = _connections[client] ??= await TrackingConnection.OpenAsync(fleet, fleet.Nodes[client]);
            if (connection.Cache.ContainsKey(key))
            {
                Interlocked.Increment(ref _hits);
                return;
            }

            var began = Stopwatch.GetTimestamp();
            var value = await connection.GetAsync(key);
            Claim.That(_replacedAt.GetValueOrDefault((key, value), long.MaxValue) >= began, $"a read of {key} has the old value {value}");
            Interlocked.Increment(ref _misses);
        }
        catch (IOException)
        {
            // As with a Redis library, an error reply keeps the cache, and a new connection begins with an empty one.
            if (_connections[client] is { HasEnded: true } ended)
            {
                ended.Dispose();
                _connections[client] = null;
            }
        }
    }

    /// <summary>A client that can't connect has an empty cache, which passes every other check.</summary>
    private async Task CheckInvalidationAsync(Node node, TrackingConnection? connection)
    {
        Claim.That(connection is { HasEnded: false }, $"the client of {node.Id} has no connection");
        var key = Keys[0];
        await connection.GetAsync(key);
        await db.IncrementAsync(key);
        await Claim.WithinAsync(Verdict.EffectOfFault, () =>
            Task.FromResult(connection.Cache.ContainsKey(key) ? $"the client of {node.Id} has had no invalidation for {key}" : null));
    }

    private Task CheckCachesAsync()
    {
        foreach (var (node, connection) in fleet.Nodes.Zip(_connections))
        {
            foreach (var (key, value) in connection?.Cache ?? new Dictionary<string, long>(StringComparer.Ordinal))
            {
                var isOld = _replacedAt.TryGetValue((key, value), out var at) && Stopwatch.GetElapsedTime(at) > Verdict.EffectOfFault;
                Claim.That(!isOld, $"the client of {node.Id} has had no invalidation for the value {value} of {key}");
            }
        }

        return Task.CompletedTask;
    }
}
