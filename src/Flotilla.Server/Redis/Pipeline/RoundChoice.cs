using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>How the commands of a round are sent.</summary>
internal enum RoundKind : byte
{
    /// <summary>Each slot gets its own requests, and the slots may be served in any order.</summary>
    BySlot,

    /// <summary>Like <see cref="BySlot"/>, but only for the commands of shards in a leaderless mode.</summary>
    Leaderless,

    /// <summary>All commands form one transaction (<see cref="BatchForm.Pipeline"/>).</summary>
    Transaction,

    /// <summary>All commands only read. Each shard gets one request with a <see cref="ReadStart"/>.</summary>
    Reads,
}

/// <summary>
/// Chooses the next round of a pipeline whose commands must take effect in their order, whichever slots they use
/// (docs/internals/redis.md). Not thread-safe.
/// <para>A <em>run</em> is a series of consecutive commands for one slot. A <em>stretch</em> is a series of consecutive commands that may
/// share a request, whichever slots they use.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A round consists of the first unanswered commands, and the next round begins when it has ended.</item>
/// <item>A round keeps the order by itself. It is one run, one transaction, one atomic read, or reads whose replies are checked by
/// <see cref="ReadOrder"/>.</item>
/// <item>Commands for shards in a leaderless mode are exempt. They only keep their order within a slot.</item>
/// </list>
/// </remarks>
/// <param name="client">The client of the pipeline.</param>
/// <param name="shards">The shard of each slot, and what it supports.</param>
/// <param name="memory">Limits the size of a round.</param>
internal sealed class RoundChoice(ClientState client, IShardDirectory shards, IMemoryBudget memory)
{
    /// <summary>A transaction over several shards takes two commits, so this many runs are at least as fast one after the other.</summary>
    private const int MaxRunsInTurn = 2;

    private int _maxCommands = RedisBatch.MaxCommands;

    /// <summary>The kind of the next round, and how many of the first commands it may contain.</summary>
    /// <param name="commands">The pipeline from its first unanswered command on.</param>
    public (RoundKind Kind, int Length) Next(ReadOnlySpan<QueuedCommand> commands)
    {
        ref readonly var first = ref commands[0];
        if (IsLeaderless(in first))
        {
            return (RoundKind.Leaderless, commands.Length);
        }

        var stretch = Measure(commands);
        if (stretch is { HasWrites: true, IsOfOneShard: true, Runs: > 1, Commands: > 1 })
        {
            return (RoundKind.Transaction, stretch.Length); // It needs one commit and no locks.
        }

        // Reads before the first write and after the last write stay out of a transaction, because they would lock their keys.
        if (stretch.RunsOfLeadingReads > 1)
        {
            return (RoundKind.Reads, stretch.LeadingReads);
        }

        return first.Data.IsWrite && stretch.RunsUpToLastWrite > MaxRunsInTurn
            ? (RoundKind.Transaction, stretch.UpToLastWrite)
            : (RoundKind.BySlot, LengthOfFirstRun(commands));
    }

    /// <summary>Whether a command has a key in a shard with a leaderless mode, or is a part of such a command.</summary>
    public bool IsLeaderless(in QueuedCommand command)
    {
        if (!command.Spans)
        {
            return command.SplitAt > 0 || shards.CapabilitiesOf(command.Slot).Replication == ShardReplication.Registers;
        }

        var keys = command.Positions;
        for (var i = 0; i < keys.Count; i++)
        {
            if (shards.CapabilitiesOf(Slot.Of(command[keys[i]].Span)).Replication == ShardReplication.Registers)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Limits the number of commands in later stretches, until <see cref="EndPipeline"/>.</summary>
    public void LimitStretches(int maxCommands) => _maxCommands = Math.Min(_maxCommands, maxCommands);

    /// <summary>Lifts the limit of <see cref="LimitStretches"/>.</summary>
    public void EndPipeline() => _maxCommands = RedisBatch.MaxCommands;

    // A write with keys in several slots goes alone. Consecutive reads of that kind share one atomic read, and so count as a run.
    private static int LengthOfFirstRun(ReadOnlySpan<QueuedCommand> commands)
    {
        ref readonly var first = ref commands[0];
        var length = 1;
        for (; length < commands.Length; length++)
        {
            ref readonly var next = ref commands[length];
            var continuesRun = first.Spans
                ? next.Spans && !first.Data.IsWrite && !next.Data.IsWrite && !next.RunsByItself
                : !next.Spans && next.Slot == first.Slot;
            if (!continuesRun && !next.IsAnswered)
            {
                break;
            }
        }

        return length;
    }

    private Stretch Measure(ReadOnlySpan<QueuedCommand> commands)
    {
        var stretch = new Stretch { IsOfOneShard = true };
        var bytes = 0L;
        var arguments = 0;
        var memoryBytes = 0L;
        for (var index = 0; index < commands.Length && stretch.Commands < _maxCommands; index++)
        {
            ref readonly var command = ref commands[index];
            if (command.IsAnswered)
            {
                continue;
            }

            bytes += command.Bytes;
            arguments += command.Count;
            memoryBytes += memory.BytesOf(in command);
            var fits = bytes <= RoundPlanner.MaxSubBatchBytes && arguments <= RedisBatch.MaxArguments;
            if (!fits || !MayShareRequest(in command, ref stretch) || !memory.TryFit(memoryBytes))
            {
                break;
            }

            stretch.Add(in command, index);
        }

        return stretch;
    }

    // Also notes the shards of the command's keys in the stretch.
    private bool MayShareRequest(in QueuedCommand command, ref Stretch stretch)
    {
        // Scripts and SORT use keys that they do not name. NOLOOP needs the versions of the client's writes, which a transaction over
        // several slots does not report.
        var keys = command.Positions;
        var namesItsKeys = keys.Count > 0 && command.Data is { IsScript: false, FindPrefixes: null };
        if (command.Dispatch != DispatchKind.SubBatch || !namesItsKeys || (command.Data.IsWrite && client.OwnWrites is not null))
        {
            return false;
        }

        var firstShard = stretch.FirstShard;
        var isOfOneShard = stretch.IsOfOneShard;
        for (var i = 0; i < (command.Spans ? keys.Count : 1); i++)
        {
            // A shard that does not respond must not hold up the commands for other shards.
            var key = command[keys[i]].Span;
            var shard = shards.CapabilitiesOf(command.Spans ? Slot.Of(key) : command.Slot);
            if (!shard.LogSupports(FormatLevel.OrderedPipelines) || shards.MayWait(key))
            {
                return false;
            }

            firstShard ??= shard.Shard;
            isOfOneShard &= shard.Shard == firstShard;
        }

        stretch.FirstShard = firstShard;
        stretch.IsOfOneShard = isOfOneShard;
        return true;
    }

    /// <summary>What the choice depends on. The lengths include the commands that already have an answer.</summary>
    private struct Stretch
    {
        private Slot? _slotOfLastRun;
        private bool _haveLeadingReadsEnded;

        public ShardId? FirstShard { get; set; }

        public bool IsOfOneShard { get; set; }

        /// <summary>The number of unanswered commands.</summary>
        public int Commands { get; private set; }

        public int Length { get; private set; }

        /// <summary>The number of runs. A command with keys in several slots counts as two, since it needs two commits.</summary>
        public int Runs { get; private set; }

        /// <summary>The length of the reads at the beginning that each have one slot.</summary>
        public int LeadingReads { get; private set; }

        public int RunsOfLeadingReads { get; private set; }

        /// <summary>The length up to and including the last write.</summary>
        public int UpToLastWrite { get; private set; }

        public int RunsUpToLastWrite { get; private set; }

        public readonly bool HasWrites => UpToLastWrite > 0;

        public void Add(in QueuedCommand command, int index)
        {
            Commands++;
            Length = index + 1;
            if (command.Spans)
            {
                Runs += 2;
                _slotOfLastRun = null;
            }
            else if (command.Slot != _slotOfLastRun)
            {
                Runs++;
                _slotOfLastRun = command.Slot;
            }

            _haveLeadingReadsEnded |= command.Spans || command.Data.IsWrite;
            if (!_haveLeadingReadsEnded)
            {
                LeadingReads = Length;
                RunsOfLeadingReads = Runs;
            }

            if (command.Data.IsWrite)
            {
                UpToLastWrite = Length;
                RunsUpToLastWrite = Runs;
            }
        }
    }
}
