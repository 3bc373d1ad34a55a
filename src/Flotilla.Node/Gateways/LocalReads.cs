using Flotilla.Calls;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>
/// The fast path for read-only Redis commands (<see cref="ILocalReads"/>). It groups the commands by shard, and gives each group directly
/// to the local replica, without retries or forwarding. A leader on the caller's event loop answers at once, if it has a lease or is the
/// only voter. A group that no local replica can serve gets no replies. Instances are pooled, with their buffers.
/// </summary>
internal sealed class LocalReads : ILocalReads
{
    private const int MaxPooled = 256;
    private const int MaxPooledBytes = 32 << 10;
    private const int OverheadBytesPerShard = 512;

    private readonly Source _source;
    private readonly Completion<bool> _ended = new();
    private readonly List<ShardRead> _shards = [];
    private RoutingTable _table = RoutingTable.Empty;
    private Instant _began;
    private int _shardsInUse; // The later entries of _shards are left from earlier uses of this instance.
    private int _unansweredShards;
    private int _retainedBytes;
    private bool _checksOrder;
    private ReadOrder _order;

    private LocalReads(Source source) => _source = source;

    /// <inheritdoc/>
    public int LeftMs => (int)Math.Max(1, _source.TimeoutMs - NodeClock.Now.MsSince(_began));

    /// <inheritdoc/>
    public RedisRead For(Slot slot, out int number)
    {
        var route = _table.Of(slot);
        for (number = 0; number < _shardsInUse; number++)
        {
            if (_shards[number].Route == route)
            {
                return _shards[number].Commands!;
            }
        }

        // The shard has no group yet, so it gets the first unused entry.
        _shardsInUse++;
        if (number == _shards.Count)
        {
            _shards.Add(new ShardRead(this) { Commands = new RedisRead() });
        }

        _shards[number].Route = route;
        return _shards[number].Commands!;
    }

    /// <inheritdoc/>
    public ValueTask<bool> RunAsync(BatchHead head, bool keepsOrder)
    {
        // The starts of all shards must be known before the first shard begins.
        _began = NodeClock.Now;
        _checksOrder = keepsOrder && _shardsInUse > 1;
        _order = default;
        for (var i = 0; i < _shardsInUse; i++)
        {
            var read = _shards[i];
            var start = _checksOrder ? read.Route?.CaughtUp?.ReadStart : null;
            if (_checksOrder && start is null)
            {
                return new(true); // The replies behind the first command of this shard would be useless.
            }

            // The caller's size limit is the average for one reply. A group's limit is for all its replies together.
            read.Commands!.Head = head with { ReplyBytes = read.Commands.Count * head.ReplyBytes, Start = start };
        }

        _unansweredShards = _shardsInUse;
        Interlocked.Increment(ref _source.Running);
        for (var i = 0; i < _shardsInUse; i++)
        {
            var read = _shards[i];
            read.Deadline = _began.PlusMs(_source.TimeoutMs);
            var isTaken = read.Route?.CaughtUp is { } local
                && (local.Loop.TryReadAtOnce(local, read) || local.Loop.TrySubmit(local, read) == Posted.Taken);
            if (!isTaken)
            {
                read.Fail(ResultCode.NotLeader);
            }
        }

        return _ended.Result;
    }

    /// <inheritdoc/>
    public bool TryTakeReply(int number, out ReadOnlyMemory<byte> reply, out int found)
    {
        var read = _shards[number];
        return _checksOrder
            ? _order.TryTakeReply(number, ref read.Replies, ref read.Unchanged, out reply, out found)
            : RedisBatch.TryTakeReply(ref read.Replies, out reply, out found);
    }

    /// <inheritdoc/>
    public void Return()
    {
        // Entries that were not used are left alone, because their memory is seldom in the CPU's cache.
        for (var i = 0; i < _shardsInUse; i++)
        {
            var read = _shards[i];
            var bytes = OverheadBytesPerShard + read.Commands!.Bytes;
            _retainedBytes += bytes - read.RetainedBytes;
            read.RetainedBytes = bytes;
            read.Route = null;
            read.Replies = default;
            read.Commands.Clear();
        }

        _shardsInUse = 0;
        _table = RoutingTable.Empty;
        _ended.Reset();
        if (_retainedBytes <= MaxPooledBytes)
        {
            _source.Pool.Return(this);
        }
    }

    /// <summary>Hands out pooled <c>LocalReads</c> instances. The loops divide the pool's capacity. Thread-safe.</summary>
    internal sealed class Source(ClusterState cluster, CallMeter meter, double timeoutMs, int loops)
    {
        public int Running;

        public int InFlight => Volatile.Read(ref Running);

        public CallMeter Meter => meter;

        public double TimeoutMs => timeoutMs;

        public ObjectPool<LocalReads> Pool => field ??= new(() => new LocalReads(this), Math.Max(1, MaxPooled / loops));

        public LocalReads Begin()
        {
            var reads = Pool.Rent();
            reads._table = cluster.Table;
            return reads;
        }
    }

    /// <summary>The group of commands for one shard. The last group to complete ends the whole run.</summary>
    private sealed class ShardRead(LocalReads owner) : Attempt(default)
    {
        public ReadOnlyMemory<byte> Replies;
        public int Unchanged;

        public ShardRoute? Route { get; set; }

        /// <summary>The memory that this group kept after its last use.</summary>
        public int RetainedBytes { get; set; }

        public override void Complete(in Outcome outcome)
        {
            if (outcome.Code == ResultCode.Ok)
            {
                Replies = outcome.Result.Value;
                Unchanged = owner._checksOrder ? ReadStart.UnchangedIn(outcome.Result) : 0;
                owner._source.Meter.Count(CallKind.Get, ResultCode.Ok, owner._began, Commands!.Answered);
            }

            if (Interlocked.Decrement(ref owner._unansweredShards) == 0)
            {
                Interlocked.Decrement(ref owner._source.Running);
                owner._ended.Set(true);
            }
        }
    }
}
