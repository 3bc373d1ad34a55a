using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>The requests that a <see cref="CommandPipeline"/> has in flight together: one sub-batch for each slot.</summary>
/// <remarks>
/// <list type="number">
/// <item>A sub-batch holds the first unanswered commands of its slot. Later commands wait for a later round.</item>
/// <item>A sub-batch is one request with one identity, so it runs once and in order, whichever leader or shard has the slot by then.</item>
/// <item>A command moves to another round only if neither it nor any later command of its sub-batch can have run.</item>
/// <item>A command with keys in several slots uses those slots exclusively. Only multi-slot reads can share slots with each other.</item>
/// </list>
/// A slot has several requests only for the keys of one <c>MGET</c>, or if its shard accepts no sub-batches.
/// </remarks>
internal sealed class Round(ClientState client, PipelineMemory memory, KeyLookups lookups)
{
    /// <summary>The maximum size of a sub-batch, which is large enough for everything that a pipeline accumulates.</summary>
    private const int MaxSubBatchBytes = 640 << 10;

    private const int RetainedRequests = 32;

    /// <summary>Stored in <c>_last</c> instead of a request index: only multi-slot reads may follow in this slot.</summary>
    private const int ReadTogether = -2;

    private readonly Dictionary<Slot, int> _last = []; // the last request of each slot; negative if later commands must wait
    private readonly List<SubBatch> _subBatches = [];
    private int _maxSubBatchCommands = RedisBatch.MaxCommands; // Lowered when a sub-batch touches too many bytes of records.
    private int _count; // The number of commands that Plan has examined.

    /// <summary>What to send.</summary>
    public List<Command> Requests { get; } = [];

    /// <summary>The largest of the requests that have scripts; null if none has.</summary>
    public Command? WithScripts { get; private set; }

    /// <summary>The multi-slot commands that run alongside the requests; null if there are none.</summary>
    public SpanningCommands? Spanning { get; private set; }

    /// <summary>
    /// Builds the requests. The first command must be unanswered, and may be one that runs by itself only if it is the only one.
    /// </summary>
    public void Plan(Span<QueuedCommand> commands)
    {
        var bytes = 0L;
        for (_count = 0; _count < Math.Min(commands.Length, RedisBatch.MaxCommands); _count++)
        {
            ref var command = ref commands[_count];
            if (command is { Spans: true, IsAnswered: false })
            {
                PlaceSpanning(ref command, ref bytes);
                continue;
            }

            var space = command.IsAnswered ? 0 : memory.BytesOf(in command);
            var fits = memory.TryFit(bytes + space);
            if (!fits && _count > 0)
            {
                break;
            }

            command.Request = command.IsAnswered ? -1 : Place(commands, fits ? space : RequestMemory.Small);
            bytes += command.Request < 0 ? 0 : space;
        }

        foreach (ref readonly var subBatch in CollectionsMarshal.AsSpan(_subBatches))
        {
            Requests.Add(RequestOf(in subBatch, in commands[subBatch.First]));
            if (subBatch.HasScripts && Requests[^1].Value.Length > (WithScripts?.Value.Length ?? 0))
            {
                WithScripts = Requests[^1];
            }
        }
    }

    /// <summary>Gives the planned commands their replies or errors, or a different dispatch kind for the next round.</summary>
    public void End(Span<QueuedCommand> commands, ReadOnlySpan<Answer> answers)
    {
        var subBatches = CollectionsMarshal.AsSpan(_subBatches);
        for (var i = 0; i < _count; i++)
        {
            ref var command = ref commands[i];
            if (command.Request >= 0)
            {
                ref var subBatch = ref subBatches[command.Request];
                ref readonly var answer = ref answers[command.Request];
                subBatch.Replies = i == subBatch.First ? answer.Result.Value : subBatch.Replies;
                Take(ref command, ref subBatch, CollectionsMarshal.AsSpan(Requests)[command.Request].Kind, in answer, isFirst: i == 0);
                memory.Note(in command);
            }
        }

        Spanning?.End(commands);
        Spanning = null;
        WithScripts = null;
        memory.EndRound();
        _last.Clear();
        _subBatches.Clear();
        Requests.Clear();
    }

    /// <summary>Frees and forgets what a long pipeline has needed.</summary>
    public void Trim()
    {
        _maxSubBatchCommands = RedisBatch.MaxCommands;
        if (_subBatches.Capacity > RetainedRequests)
        {
            (_subBatches.Capacity, Requests.Capacity) = (0, 0);
            _last.TrimExcess();
        }
    }

    private void PlaceSpanning(ref QueuedCommand command, ref long bytes)
    {
        var slots = command.Data.KeysOf(command.Arguments()).Select(static key => Slot.Of(key.Span)).ToArray();
        var isRead = !command.Data.IsWrite;
        var space = isRead && Spanning is not { HasReads: true } ? RedisBatch.MaxReplyBytes
            : command.Data.LastKey == 2 ? 3 * client.Server.Limits.MaxValueBytes // RENAME and COPY pass their value through here.
            : 0;
        var isPlaced = command.Dispatch != DispatchKind.Plain
            && Array.TrueForAll(slots, slot => !_last.TryGetValue(slot, out var last) || (isRead && last == ReadTogether))
            && (space == 0 || memory.TryFit(bytes + space) || (!isRead && _count == 0))
            && (Spanning ??= new(client, memory, lookups)).TryAdd(_count, in command);
        Array.ForEach(slots, slot => _last[slot] = isPlaced && isRead ? ReadTogether : -1);
        (command.Request, bytes) = (-1, bytes + (isPlaced ? space : 0));
        // If the first command gets no memory, it runs by itself and waits for a turn.
        command.Dispatch = isPlaced || _count > 0 ? command.Dispatch : DispatchKind.Plain;
    }

    // Returns the number of the next command's request, or -1 if it must wait.
    private int Place(Span<QueuedCommand> commands, int space)
    {
        ref readonly var command = ref commands[_count];
        ref var last = ref CollectionsMarshal.GetValueRefOrAddDefault(_last, command.Slot, out var follows);
        if (last < 0 || (_count > 0 && command.RunsByItself))
        {
            return last = -1;
        }

        if (!follows || GoesBeside(in commands[_subBatches[last].First], in command))
        {
            last = _subBatches.Count;
            _subBatches.Add(new SubBatch { First = _count });
        }
        else if (command.Dispatch != DispatchKind.SubBatch || commands[_subBatches[last].First].Dispatch != DispatchKind.SubBatch
            || !HasCapacity(_subBatches[last], in command))
        {
            return last = -1;
        }

        ref var subBatch = ref CollectionsMarshal.AsSpan(_subBatches)[last];
        if (subBatch.First < _count)
        {
            (subBatch.Several ??= [commands[subBatch.First].Arguments()]).Add(command.Arguments());
        }

        subBatch.Bytes += command.Bytes;
        subBatch.Arguments += command.Count;
        subBatch.Flags |= command.Data.Flags;
        subBatch.HasScripts |= command.Data.IsScript;
        subBatch.ReplySpace = command.Dispatch == DispatchKind.Long ? RedisBatch.MaxReplyBytes
            : Math.Min(subBatch.ReplySpace + space, RedisBatch.MaxReplyBytes);
        return last;
    }

    private bool HasCapacity(in SubBatch subBatch, in QueuedCommand command) =>
        subBatch.Bytes + command.Bytes <= MaxSubBatchBytes
        && subBatch.Arguments + command.Count <= RedisBatch.MaxArguments
        && (subBatch.Several?.Count ?? 1) < _maxSubBatchCommands;

    private bool GoesBeside(in QueuedCommand before, in QueuedCommand command) =>
        before.Dispatch == DispatchKind.Plain && command.Dispatch == DispatchKind.Plain && before.Data.IsWrite == command.Data.IsWrite
        && (client.LevelOf(command.Slot) < FormatLevel.RedisDatabases || (!command.Data.IsWrite && before[0].Equals(command[0])));

    private Command RequestOf(in SubBatch subBatch, in QueuedCommand first)
    {
        var space = Math.Max(subBatch.ReplySpace, RequestMemory.Small / _subBatches.Count);
        var head = client.HeadOf(BatchForm.SubBatch, space) with
        {
            Permissions = subBatch.HasScripts ? ScriptRequests.PermissionsOf(client) : default,
        };
        return (subBatch.Several is null ? PlainRequests.Of(client, in first) : null)
            ?? RedisBatch.Of(subBatch.Several ?? [first.Arguments()], [], head);
    }

    private void Take(ref QueuedCommand command, ref SubBatch subBatch, CommandKind kind, in Answer answer, bool isFirst)
    {
        if (command.Dispatch == DispatchKind.Plain || kind is not (CommandKind.RedisBatch or CommandKind.RedisRead))
        {
            PlainRequests.Take(client, lookups, ref command, kind, in answer);
        }
        else if (answer.Result.Code != ResultCode.Ok)
        {
            Refuse(ref command, in subBatch, in answer);
        }
        else if (RedisBatch.TryTakeReply(ref subBatch.Replies, out var reply, out var found))
        {
            command.Answer(reply);
            lookups.Count(in command, found);
        }
        else if (isFirst)
        {
            command.Dispatch = DispatchKind.Long;
        }

        // A plain get has no limit on its reply. Only a get may be refused this late, because the error says that nothing was written.
        var isCopy = !command.IsValue || answer.HoldsValue || command.Reply.Length < Data.Record.LongBytes;
        if (isCopy && !memory.TryHold(ref command) && kind == CommandKind.Get)
        {
            command.Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
    }

    private void Refuse(ref QueuedCommand command, in SubBatch subBatch, in Answer answer)
    {
        var (code, mayBePlain) = (answer.Result.Code, client.Database is null && PlainRequests.Knows(command.Data));
        var isUnfit = code is ResultCode.TooLarge or ResultCode.BadRequest or ResultCode.Forbidden
            || answer.Result.Reason is Reason.TooManyRecords;
        if (subBatch.Several is not null && answer.Result.Reason is Reason.TooManyRecords)
        {
            _maxSubBatchCommands = Math.Min(_maxSubBatchCommands, subBatch.Several.Count / 2);
        }
        else if (subBatch.Several is not null && (isUnfit || MayPassAlone(in command, answer.Result)))
        {
            command.Dispatch = DispatchKind.Alone;
        }
        else if (mayBePlain && (code is ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode
            || (isUnfit && code != ResultCode.Forbidden && !command.Data.IsWrite)))
        {
            command.Dispatch = DispatchKind.Plain;
        }
        else if (code is not (ResultCode.Overloaded or ResultCode.ReplicaUnavailable)
            || NeedOf(command.Data.Flags) == NeedOf(subBatch.Flags))
        {
            command.Fail(code, !command.Data.IsWrite && code.MayHaveWritten()
                ? RedisErrors.Of(ResultCode.NoQuorum, "this command was batched with writes that got no response")
                : RedisErrors.OfRedisBatch(client, in answer));
            command.IsBeyondLimit = DataRequests.ExceedsLimit(answer.Result);
        }
    }

    // Only the leader can tell whether a script or an increment needs more space, and which keys a quota covers.
    private static bool MayPassAlone(in QueuedCommand command, in CommandResult refusal) => refusal.Reason is Reason.OverQuota
        || (refusal.Code == ResultCode.Overloaded && refusal.Reason is not Reason.Busy && command.Data.Flags.HasFlag(DataFlags.Grows)
            && !Growth.IsPossible(command.Data, command.Arguments(), exists: static _ => true));

    // A shard that refuses to grow may still delete, and one that refuses all writes may still read.
    private static DataFlags NeedOf(DataFlags flags) => flags & (DataFlags.Write | DataFlags.Grows);

    private struct SubBatch
    {
        public int First;
        public List<ReadOnlyMemory<byte>[]>? Several; // null for one command
        public DataFlags Flags;
        public bool HasScripts;
        public int Bytes;
        public int Arguments;
        public int ReplySpace;
        public ReadOnlyMemory<byte> Replies; // The replies that have not been taken yet.
    }
}
