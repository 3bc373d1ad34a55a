using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Fake shards whose events the test writes. Each event is an entry of its own. In the table, shard 2 has all slots.</summary>
internal sealed class FakeEventLogs : IWatchSources
{
    private const int EventsPerReply = 7;

    private readonly Dictionary<ShardId, List<ShardEvent>> _logs;

    public FakeEventLogs(int shards = 2)
    {
        _logs = Enumerable.Range(1, shards).ToDictionary(static s => new ShardId(s), static _ => new List<ShardEvent>());
        var routes = _logs.Keys.Select(static s => RouteOf(s, (ulong)s.Value, s.Value == 2 ? SlotSet.All : SlotSet.Empty));
        Cluster.Publish(new RoutingTable(7, routes));
    }

    public ClusterState Cluster { get; } = new(new NodeId("n1"), static _ => true);

    /// <summary>Whether a request without events waits as long as it allows. Otherwise it waits for a millisecond.</summary>
    public bool WaitsForEvents { get; init; }

    /// <summary>A shard in a register mode: it delivers no further events.</summary>
    public ShardId InRegisters { get; set; }

    /// <summary>Called when a shard has said where its events end.</summary>
    public Action<ShardId>? EndReported { get; set; }

    public int Requests { get; private set; }

    public int FreezesRequested { get; private set; }

    public long ValueBytesSent { get; private set; }

    public EventPosition EndOf(ShardId shard) => EventPosition.After(new LogIndex((ulong)_logs[shard].Count));

    public void Retire(ShardId shard)
    {
        Cluster.LearnRetired([new ShardKey(shard, (ulong)shard.Value)]);
        Cluster.Publish(new RoutingTable(7, Cluster.Table.Shards.Where(route => route.Shard != shard)));
    }

    /// <summary>Retires a shard, and gives its number to another group.</summary>
    public void Replace(ShardId shard, SlotSet slots)
    {
        Retire(shard);
        Cluster.Publish(new RoutingTable(7, Cluster.Table.Shards.Append(RouteOf(shard, group: 99, slots))));
    }

    public void RetireUnheard(ShardId shard) => Cluster.LearnRetired([new ShardKey(shard, 99)]);

    public void Put(ShardId shard, string key, uint epoch, ulong counter) =>
        Add(shard, ShardEventKind.Put, key, new Version(epoch, 0, counter, 0));

    /// <summary>Adds a put whose value no replica has any more.</summary>
    public void PutWithLostValue(ShardId shard, string key)
    {
        Add(shard, ShardEventKind.Put, key);
        _logs[shard][^1] = _logs[shard][^1] with { IsValueOmitted = true };
    }

    public void Add(
        ShardId shard, ShardEventKind kind, string key = "", Version version = default, ShardId source = default, ulong move = 0,
        ulong group = 0, byte[]? value = null)
    {
        var log = _logs[shard];
        var after = new EventPosition(new LogIndex((ulong)log.Count), 1);
        log.Add(new ShardEvent(kind, after, Bytes(key), value, version, source, new LogIndex(move)) { SourceGroup = new GroupId(group) });
    }

    public async ValueTask<WatchReply> RequestAsync(
        ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation)
    {
        await Task.Yield();
        cancellation.ThrowIfCancellationRequested();
        Requests++;
        var log = _logs[route.Shard];
        if (pull.Kind == PullKind.End)
        {
            var end = new WatchReply(InRegisters == route.Shard ? PullCode.InRegisters : PullCode.Ok, EndOf(route.Shard), []);
            EndReported?.Invoke(route.Shard);
            return end;
        }

        if (pull.Kind == PullKind.Freeze)
        {
            FreezesRequested++;
            var freeze = log.FindIndex(e => e.Kind == ShardEventKind.Frozen && e.Move == pull.Move);
            return WatchReply.Of(freeze >= 0 && log[freeze].After <= pull.From ? PullCode.Ok : PullCode.NotYet);
        }

        if (EndOf(route.Shard) <= pull.From && InRegisters == route.Shard)
        {
            return new WatchReply(PullCode.InRegisters, pull.From, []);
        }

        for (var waitedMs = 0; EndOf(route.Shard) <= pull.From && waitedMs < (WaitsForEvents ? waitMs : 1); waitedMs++)
        {
            await Machine.Current.Delay(1, cancellation);
        }

        return Read(log, pull);
    }

    private static ShardRoute RouteOf(ShardId shard, ulong group, SlotSet slots) =>
        new(shard, new GroupId(group), ShardMembers.First([new NodeId("n1")]), slots, null);

    private WatchReply Read(List<ShardEvent> log, WatchPull pull)
    {
        var reached = pull.From;
        var events = new List<ShardEvent>();
        foreach (var next in log.Where(e => e.After > pull.From).Take(pull.MaxBytes == 1 ? 1 : EventsPerReply))
        {
            var isWanted = next.Kind == ShardEventKind.Put ? pull.Filter.Takes(next.Key.Span) : next.Kind != ShardEventKind.Frozen;
            if (isWanted && next.IsValueOmitted && pull.Filter.NeedsAllValues)
            {
                return reached > pull.From ? new WatchReply(PullCode.Ok, reached, events) : WatchReply.Of(PullCode.Compacted);
            }

            reached = next.After;
            if (isWanted)
            {
                events.Add(next.Value.Length > pull.Filter.MaxValueBytes ? next with { Value = default, IsValueOmitted = true } : next);
                ValueBytesSent += events[^1].Value.Length;
            }
        }

        var hasReadAll = log is [.., var last] && reached >= last.After;
        return new WatchReply(PullCode.Ok, hasReadAll ? EventPosition.After(new LogIndex((ulong)log.Count)) : reached, events);
    }
}
