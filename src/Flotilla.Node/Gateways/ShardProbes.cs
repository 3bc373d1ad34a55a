using System.Collections.Concurrent;
using Flotilla.Calls;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Tells the front ends what the shards can do at present: whether they answer, what they support, and how many replicas have all writes.
/// To find out, it sends empty linearizable reads (probes), which are not counted as client requests.
/// </summary>
internal sealed class ShardProbes : IShardProbes
{
    private const int ProbeMs = 2000;

    private static readonly ScanRequest ProbeScan = new(default, "\0probe\0"u8.ToArray(), Limit: 1, MaxBytes: 1);

    private readonly ClusterState _cluster;
    private readonly PeerTransport _transport;
    private readonly ConcurrentDictionary<GroupId, LogIndex> _reportedStarts = new();

    // One for each event loop, so that a loop reuses objects that are in the CPU cache of its own core.
    private readonly LocalReads.Source[] _reads;

    /// <summary>Creates the probes. Outages are only detected once something calls <see cref="Outages.Check"/>.</summary>
    public ShardProbes(
        ClusterState cluster, PeerTransport transport, ITargets targets, CallRunner runner, CallMeter meter, TimeSpan requestTimeout,
        int loops)
    {
        (_cluster, _transport) = (cluster, transport);
        _reads = [.. Enumerable.Range(0, loops)
            .Select(_ => new LocalReads.Source(cluster, meter, requestTimeout.TotalMilliseconds, loops))];
        Outages = new Outages(cluster, AnswersAsync, requestTimeout.TotalMilliseconds);

        async Task<bool> AnswersAsync(ShardRoute route)
        {
            var call = new ReadCall(targets, ProbeFor(route, ProbeMs));
            await runner.RunAsync(call);
            return call.Outcome.Code == ResultCode.Ok;
        }
    }

    /// <summary>The shards that do not answer.</summary>
    public Outages Outages { get; }

    /// <summary>The reads at the replicas of this node that have no answer yet.</summary>
    public int ReadsInFlight => _reads.Sum(static source => source.InFlight);

    /// <inheritdoc/>
    public bool CanServe => Outages.CanServe;

    /// <inheritdoc/>
    public bool TakesClients(NodeId node) => _cluster.IsAlive(node) && !_cluster.IsShuttingDown(node);

    /// <inheritdoc/>
    public ShardCapabilities CapabilitiesOf(Slot slot)
    {
        if (_cluster.Table.Of(slot) is not { } route)
        {
            return ShardCapabilities.Minimal; // The slot's owner is not known yet.
        }

        var usesRegisters = route.Facts is { IsOpen: true } or { Mode: ShardMode.Quorum or ShardMode.Async };
        return new(route.Members.Level, usesRegisters ? ShardReplication.Registers : ShardReplication.Log) { Shard = route.Shard };
    }

    /// <inheritdoc/>
    public ReadStart StartOfReads(Slot slot) => _cluster.Table.Of(slot) is { } route
        ? route.CaughtUp?.ReadStart ?? new ReadStart(route.Group, _reportedStarts.GetValueOrDefault(route.Group))
        : default;

    /// <inheritdoc/>
    public void NoteStartOfReads(ReadStart start) => _reportedStarts[start.Group] = start.Index;

    /// <inheritdoc/>
    public EventLoop? LoopOf(Slot slot) => _cluster.Table.Of(slot)?.Hosted?.Loop.EventLoop;

    /// <inheritdoc/>
    public ILocalReads? BeginReads() => Outages.Any ? null : EventLoops.OfThisThread(_reads).Begin();

    /// <inheritdoc/>
    public bool MayWait(ReadOnlySpan<byte> key) => Outages.Any && Outages.IsSilent(_cluster.Table.Of(key));

    /// <inheritdoc/>
    public (long Keys, long Expiring, IReadOnlyList<DatabaseSize> Databases)? CountKeys(ShardId shard) =>
        _cluster.Table.Of(shard)?.Serving?.Counts;

    /// <inheritdoc/>
    public async Task<int> CountCopiesAsync(long wanted, int timeoutMs)
    {
        var shards = _cluster.Table.Shards.Where(static route => !route.Slots.IsEmpty);
        return (await Task.WhenAll(shards.Select(route => CountCopiesAsync(route, wanted, timeoutMs)))).DefaultIfEmpty(1).Min();
    }

    private static ReplicaRequest ProbeFor(ShardRoute route, int timeoutMs) =>
        new(default, route.Shard, Stale: false, Forward: true, NodeClock.Now.PlusMs(timeoutMs)) { Page = ProbeScan };

    private async Task<int> CountCopiesAsync(ShardRoute route, long wanted, int timeoutMs)
    {
        // The number of replicas that the mode guarantees for any acknowledged write. Only a higher number needs probes.
        var promised = route.Facts.Mode == ShardMode.Async ? 1 : (route.Voters.Count / 2) + 1;
        if (promised >= wanted || timeoutMs == 0 || route.Facts.IsOpen)
        {
            return promised;
        }

        var request = ProbeFor(route, timeoutMs);
        var copies = 0;
        await foreach (var hasAllWrites in Waits.Each(route.Voters.Select(voter => HasAllWritesAsync(route, voter, request))))
        {
            if (!hasAllWrites)
            {
                continue;
            }

            copies++;
            if (copies >= wanted)
            {
                break;
            }
        }

        return Math.Max(promised, copies);
    }

    // A replica answers a linearizable read only after it has applied all that was committed before.
    // A remote replica must not forward the read to the leader, so the read is sent with its hops used up.
    private async Task<bool> HasAllWritesAsync(ShardRoute route, NodeId voter, ReplicaRequest request)
    {
        Outcome outcome;
        if (voter == _cluster.Self && route.Serving is { } local)
        {
            outcome = await Attempts.LocalAsync(local, in request, route.Leader.Leader);
        }
        else if (_transport.LinkOf(voter)?.Session is { } stream)
        {
            outcome = await Attempts.RemoteAsync(stream, route, request, hops: Attempts.HopLimit - 1, anyReplica: true);
        }
        else
        {
            return false;
        }

        return outcome is { Code: ResultCode.Ok, Mode: not (ShardMode.Quorum or ShardMode.Async) };
    }
}
