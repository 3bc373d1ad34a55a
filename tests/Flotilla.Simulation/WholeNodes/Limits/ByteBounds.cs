using Flotilla.Shards;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Checks the bytes that a node can't evict: changes that no checkpoint has written, and records beyond the size of a cache. A real node
/// would end for lack of memory, which a simulated one never does.
/// </summary>
internal sealed class ByteBounds(WholeRun run)
{
    /// <summary>An entry may write its budget, and then one transaction. In memory these take more space than their limits count.</summary>
    private const long EntryBytes = 2 * (SmallLimits.MaxBudgetBytes + (2 * SmallLimits.MaxBatchBytes));

    private (WholeNode Node, Meter[] Meters)[] _nodes = [];

    /// <summary>Checks the bounds after each event, while the nodes have small limits.</summary>
    public async Task RunAsync()
    {
        run.World.Stepped += Poll;
        for (; run.Settings.HasSmallEntries; await Claim.PassAsync(0.05))
        {
            _nodes = [.. run.Supervisor.Nodes.Where(static node => node.Runs).Select(static node => (node, MetersOf(node)))];
        }

        run.World.Stepped -= Poll;
    }

    private static Meter[] MetersOf(WholeNode node) => [.. node.Replicas.Select(static replica => new Meter(replica))];

    private void Poll(object? sender, EventArgs e)
    {
        foreach (var (node, meters) in _nodes)
        {
            var hasApplied = false;
            foreach (var meter in meters)
            {
                hasApplied |= meter.HasApplied;
            }

            if (hasApplied && node.Runs)
            {
                Check(node, meters);
            }
        }
    }

    private void Check(WholeNode node, Meter[] meters)
    {
        var perEntry = meters.Max(static meter => meter.TakeBytesPerEntry());
        if (perEntry > EntryBytes)
        {
            run.Supervisor.Defect ??= $"one entry has written {perEntry} bytes at {node.Host}, and not at most {EntryBytes}";
        }

        // At an eighth of the heap the replicas stop applying. Each may have begun an entry.
        var bound = (node.Host.HeapBytes / 8) + (meters.Length * EntryBytes);
        var held = meters.Sum(static meter => meter.HeldBytes);
        if (held > bound)
        {
            run.Supervisor.Defect ??= $"{node.Host} holds {held} bytes that it can't evict, and not at most {bound}";
        }

        if (Array.Exists(meters, static meter => meter.IsHeldUp))
        {
            run.Count("writes wait for a checkpoint");
        }
    }

    private sealed class Meter(Replica replica)
    {
        private Raft.LogIndex _applied = replica.LastApplied;
        private long _unwrittenBytes = replica.Cache!.UnwrittenBytes;

        public bool HasApplied => replica.LastApplied != _applied;

        public bool IsHeldUp => replica.Saves.Lag is CheckpointLag.Throttled or >= CheckpointLag.HoldsWrites;

        public long HeldBytes => replica.Cache!.UnwrittenBytes + Math.Max(0, replica.Cache.CachedBytes - replica.Cache.MaxBytes);

        /// <summary>The average of the entries since the last call.</summary>
        public long TakeBytesPerEntry()
        {
            var entries = (long)(replica.LastApplied.Value - _applied.Value);
            var bytes = replica.Cache!.UnwrittenBytes - _unwrittenBytes;
            _applied = replica.LastApplied;
            _unwrittenBytes += bytes;
            return bytes / Math.Max(1, entries);
        }
    }
}
