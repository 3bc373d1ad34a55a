using System.Runtime.InteropServices;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Decides which commands of a pipeline are sent in the next round, and builds their requests: usually one sub-batch for each slot. If the
/// commands of different slots must keep their order too, <see cref="RoundChoice"/> first chooses the commands and the kind of round. The
/// planner sends nothing, and does not change the commands. Not thread-safe.
/// <para>A round is a set of requests that are in flight together. A sub-batch is one request with consecutive commands of one slot. A
/// spanning command has keys in several slots.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A sub-batch holds the first unanswered commands of its slot. Later commands wait for a later round.</item>
/// <item>A sub-batch is one request with one write ID, so it runs once and in order, whichever leader or shard has the slot by then.</item>
/// <item>A command moves to another round only if neither it nor any later command of its sub-batch can have run.</item>
/// <item>A command with keys in several slots uses those slots exclusively. Only multi-slot reads can share slots with each other.</item>
/// </list>
/// A slot has several requests only for the keys of one <c>MGET</c>, or if its shard accepts no sub-batches.
/// </remarks>
/// <param name="client">The database, protocol and permissions that the requests carry.</param>
/// <param name="shards">The format level and the replication of each slot's shard.</param>
/// <param name="memory">Limits the size of a round.</param>
internal sealed class RoundPlanner(ClientState client, IShardDirectory shards, IMemoryBudget memory)
{
    /// <summary>The maximum size of a sub-batch, which is large enough for everything that a pipeline accumulates.</summary>
    public const int MaxSubBatchBytes = 640 << 10;

    private readonly RoundPlan _plan = new();
    private readonly Dictionary<Slot, SlotState> _slots = [];
    private int _maxSubBatchCommands = RedisBatch.MaxCommands;
    private long _plannedBytes;

    /// <summary>What the commands that are planned so far allow later commands for the same slot to do.</summary>
    private enum SlotUse : byte
    {
        /// <summary>No command uses the slot yet.</summary>
        Free,

        /// <summary>The slot has a request, which later commands may join.</summary>
        Request,

        /// <summary>Multi-slot reads use the slot, and only other multi-slot reads may follow.</summary>
        SpanningReads,

        /// <summary>All later commands for the slot must wait for another round.</summary>
        Closed,
    }

    /// <summary>Chooses the rounds of a client that <see cref="ClientState.OrdersSlots"/>.</summary>
    public RoundChoice Choice { get; } = new(client, shards, memory);

    /// <summary>Chooses how a new command is sent at its first attempt.</summary>
    public DispatchKind FirstDispatchOf(in QueuedCommand command)
    {
        if (command.Spans)
        {
            if (!command.Data.IsWrite && command.Keys > ScanRequest.MaxKeys)
            {
                return DispatchKind.Transaction; // These are too many keys for an atomic read without locks.
            }

            return command.Data.Joining != Joining.None && client.HasPermissions(in command)
                ? DispatchKind.SubBatch
                : DispatchKind.OwnSubBatch;
        }

        var isKeyOfSplitRead = command is { SplitAt: > 0, Data.Joining: Joining.Values };
        if (isKeyOfSplitRead || (PlainRequests.CanExpress(client, command.Data) && !shards.CapabilitiesOf(command.Slot).UsesLog))
        {
            return DispatchKind.Plain;
        }

        return client.HasUsualSizes(in command) && client.HasPermissions(in command) ? DispatchKind.SubBatch : DispatchKind.OwnSubBatch;
    }

    /// <summary>Plans the next round. The result is valid until the next call.</summary>
    /// <param name="commands">
    /// The pipeline from its first unanswered command on. If that command <see cref="QueuedCommand.RunsByItself"/>, pass only that command.
    /// </param>
    public RoundPlan Plan(ReadOnlySpan<QueuedCommand> commands)
    {
        _plan.Clear();
        _slots.Clear();
        _plannedBytes = 0;
        var (kind, length) = commands.Length > 1 && client.OrdersSlots ? Choice.Next(commands) : (RoundKind.BySlot, commands.Length);
        _plan.Kind = kind;
        if (kind is RoundKind.Transaction or RoundKind.Reads)
        {
            AssignStretch(commands[..length]);
        }
        else
        {
            AssignBySlot(commands[..Math.Min(length, RedisBatch.MaxCommands)]);
        }

        BuildRequests(commands);
        return _plan;
    }

    /// <summary>Limits the number of commands in the sub-batches of later rounds, until <see cref="EndPipeline"/>.</summary>
    public void LimitSubBatches(int maxCommands) => _maxSubBatchCommands = Math.Min(_maxSubBatchCommands, maxCommands);

    /// <summary>Lifts the limit of <see cref="LimitSubBatches"/>, and frees the memory that a long pipeline has needed.</summary>
    public void EndPipeline()
    {
        _maxSubBatchCommands = RedisBatch.MaxCommands;
        Choice.EndPipeline();
        if (_plan.Trim())
        {
            _slots.Clear();
            _slots.TrimExcess();
        }
    }

    // Puts all commands into one transaction, or all reads of a shard into one request.
    private void AssignStretch(ReadOnlySpan<QueuedCommand> commands)
    {
        for (var index = 0; index < commands.Length; index++)
        {
            if (commands[index].IsAnswered)
            {
                continue;
            }

            ReadStart? start = _plan.Kind == RoundKind.Reads ? shards.StartOfReads(commands[index].Slot) : null;
            var request = 0;
            while (request < _plan.SubBatches.Count && _plan.SubBatchOf(request).Start?.Group != start?.Group)
            {
                request++;
            }

            if (request == _plan.SubBatches.Count)
            {
                _plan.SubBatches.Add(new SubBatch { First = index, Start = start });
            }

            Assign(commands, index, request, memory.BytesOf(in commands[index]));
        }
    }

    private void AssignBySlot(ReadOnlySpan<QueuedCommand> commands)
    {
        for (var index = 0; index < commands.Length; index++)
        {
            ref readonly var command = ref commands[index];
            if (_plan.Kind == RoundKind.Leaderless && index > 0 && !command.IsAnswered && !Choice.IsLeaderless(in command))
            {
                HoldBackSlotsOf(in command);
                continue;
            }

            if (command is { Spans: true, IsAnswered: false })
            {
                // In an ordered pipeline, the later reads of an atomic read must not overtake one that was left out.
                if (!TryPlaceSpanning(in command, index) && _plan.Kind == RoundKind.BySlot)
                {
                    break;
                }

                continue;
            }

            // The first command is sent even without memory, so that every round makes progress.
            var bytes = command.IsAnswered ? 0 : memory.BytesOf(in command);
            var fits = memory.TryFit(_plannedBytes + bytes);
            if (!fits && index > 0)
            {
                break;
            }

            if (!command.IsAnswered && TryChooseRequest(commands, index, out var request))
            {
                Assign(commands, index, request, replyBytes: fits ? bytes : RequestMemory.Small);
                _plannedBytes += bytes;
            }
        }
    }

    private void HoldBackSlotsOf(in QueuedCommand command)
    {
        var keys = command.Positions;
        for (var i = 0; i < keys.Count; i++)
        {
            _slots[Slot.Of(command[keys[i]].Span)] = new SlotState { Use = SlotUse.Closed };
        }
    }

    // Finds or starts the request for a command. False if the command must wait, which also holds back the later commands of its slot.
    private bool TryChooseRequest(ReadOnlySpan<QueuedCommand> commands, int index, out int request)
    {
        ref readonly var command = ref commands[index];
        ref var slot = ref CollectionsMarshal.GetValueRefOrAddDefault(_slots, command.Slot, out _);
        if (slot.Use is SlotUse.Closed or SlotUse.SpanningReads || (index > 0 && command.RunsByItself))
        {
            slot.Use = SlotUse.Closed;
        }
        else if (slot.Use == SlotUse.Free || MayRunConcurrently(in commands[_plan.SubBatchOf(slot.Request).First], in command))
        {
            slot = new SlotState(SlotUse.Request, _plan.SubBatches.Count);
            _plan.SubBatches.Add(new SubBatch { First = index });
        }
        else if (!MayJoin(commands, in _plan.SubBatchOf(slot.Request), in command))
        {
            slot.Use = SlotUse.Closed;
        }

        request = slot.Request;
        return slot.Use == SlotUse.Request;
    }

    // Whether a command may be sent in a second request for its slot, although the two requests may be executed in any order.
    private bool MayRunConcurrently(in QueuedCommand earlier, in QueuedCommand command)
    {
        if (earlier.Dispatch != DispatchKind.Plain || command.Dispatch != DispatchKind.Plain
            || earlier.Data.IsWrite != command.Data.IsWrite)
        {
            return false;
        }

        var arePartsOfOneRead = !command.Data.IsWrite && earlier[0].Equals(command[0]); // This compares the buffers, not their bytes.
        return arePartsOfOneRead || !shards.CapabilitiesOf(command.Slot).UsesLog;
    }

    private bool MayJoin(ReadOnlySpan<QueuedCommand> commands, in SubBatch subBatch, in QueuedCommand command) =>
        command.Dispatch == DispatchKind.SubBatch
        && commands[subBatch.First].Dispatch == DispatchKind.SubBatch
        && subBatch.Bytes + command.Bytes <= MaxSubBatchBytes
        && subBatch.ArgumentCount + command.Count <= RedisBatch.MaxArguments
        && subBatch.Count < _maxSubBatchCommands;

    private void Assign(ReadOnlySpan<QueuedCommand> commands, int index, int request, int replyBytes)
    {
        ref readonly var command = ref commands[index];
        ref var subBatch = ref _plan.SubBatchOf(request);
        if (subBatch.Count > 0)
        {
            subBatch.Commands ??= [commands[subBatch.First].Arguments()];
            subBatch.Commands.Add(command.Arguments());
        }

        subBatch.Count++;
        subBatch.Bytes += command.Bytes;
        subBatch.ArgumentCount += command.Count;
        subBatch.Flags |= command.Data.Flags;
        subBatch.HasScripts |= command.Data.IsScript;
        subBatch.ReplyBytes = command.Dispatch == DispatchKind.LargestReply
            ? RedisBatch.MaxReplyBytes
            : Math.Min(subBatch.ReplyBytes + replyBytes, RedisBatch.MaxReplyBytes);
        _plan.Assignments.Add(new Assignment(index, request));
    }

    // Adds a command with keys in several slots to this round, or leaves it for a later round.
    private bool TryPlaceSpanning(in QueuedCommand command, int index)
    {
        var slots = command.Data.KeysOf(command.Arguments()).Select(static key => Slot.Of(key.Span)).ToArray();
        var isRead = !command.Data.IsWrite;
        var bytes = BytesOfSpanning(in command);

        // A write that comes first goes even without memory, so that the round makes progress.
        var isFirstWrite = !isRead && index == 0;
        var isPlaced = false;
        if (!command.RunsByItself && AreAvailable(slots, isRead))
        {
            var hasMemory = bytes == 0 || memory.TryFit(_plannedBytes + bytes);
            if (hasMemory || isFirstWrite)
            {
                _plan.Spanning ??= new SpanningPlan();
                isPlaced = _plan.Spanning.TryAdd(client, index, in command);
            }
        }

        // Whether or not the command was placed, later commands for its slots must not overtake it.
        foreach (var slot in slots)
        {
            _slots[slot] = new SlotState { Use = isPlaced && isRead ? SlotUse.SpanningReads : SlotUse.Closed };
        }

        if (isPlaced)
        {
            _plannedBytes += bytes;
        }
        else if (index == 0)
        {
            _plan.FirstLacksMemory = true;
        }

        return isPlaced;
    }

    private int BytesOfSpanning(in QueuedCommand command)
    {
        // All multi-slot reads of a round share one request, so only the first of them needs memory for the reply.
        if (!command.Data.IsWrite && _plan.Spanning is not { HasReads: true })
        {
            return RedisBatch.MaxReplyBytes;
        }

        // A command with a source and a destination key, such as RENAME or COPY, passes its value through this node.
        var hasSourceAndDestination = command.Data.LastKey == 2;
        return hasSourceAndDestination ? 3 * client.Server.Limits.MaxValueBytes : 0;
    }

    private bool AreAvailable(Slot[] slots, bool isRead)
    {
        foreach (var slot in slots)
        {
            var use = _slots.GetValueOrDefault(slot).Use;
            if (use != SlotUse.Free && !(isRead && use == SlotUse.SpanningReads))
            {
                return false;
            }
        }

        return true;
    }

    private void BuildRequests(ReadOnlySpan<QueuedCommand> commands)
    {
        foreach (ref readonly var subBatch in CollectionsMarshal.AsSpan(_plan.SubBatches))
        {
            var request = RequestOf(in subBatch, in commands[subBatch.First]);
            _plan.Requests.Add(request);
            if (subBatch.HasScripts && request.Value.Length > (_plan.LargestWithScripts?.Value.Length ?? 0))
            {
                _plan.LargestWithScripts = request;
            }
        }
    }

    private Command RequestOf(in SubBatch subBatch, in QueuedCommand first)
    {
        var isOfOneSlot = _plan.Kind is RoundKind.BySlot or RoundKind.Leaderless;
        if (isOfOneSlot && subBatch.Count == 1 && PlainRequests.Of(client, shards.CapabilitiesOf(first.Slot), in first) is { } plain)
        {
            return plain;
        }

        var replyBytes = Math.Max(subBatch.ReplyBytes, RequestMemory.Small / _plan.SubBatches.Count);
        var head = client.HeadOf(_plan.Kind == RoundKind.Transaction ? BatchForm.Pipeline : BatchForm.SubBatch, replyBytes) with
        {
            Start = subBatch.Start,
            Permissions = subBatch.HasScripts ? ScriptRequests.PermissionsOf(client) : default,
            ReportsKeys = subBatch.HasScripts && client.IsTracking,
        };
        return RedisBatch.Of(subBatch.Commands ?? [first.Arguments()], [], head);
    }

    /// <summary>The state of one slot while a round is planned.</summary>
    /// <param name="Use">What later commands for the slot may do.</param>
    /// <param name="Request">The index of the slot's latest request. Valid only for <see cref="SlotUse.Request"/>.</param>
    private record struct SlotState(SlotUse Use, int Request);
}
