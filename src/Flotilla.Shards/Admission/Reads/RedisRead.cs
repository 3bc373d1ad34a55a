using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Redis.Hashes;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// A batch of read-only Redis commands, which a replica runs on its applied state without a log entry. The caller first waits for a Raft
/// read index, so the reads are linearizable.
/// <para>Each command reads one state, never older than the state that the previous command read. So the batch may pause between commands,
/// for the disk or for other work. The result has the form of a <see cref="BatchForm.SubBatch"/>. It ends before a command whose slot is
/// not served here, or whose reply does not fit. An instance can be reused after <see cref="Clear"/>, and then allocates nothing.</para>
/// </summary>
public sealed class RedisRead : IDataRecords
{
    private const int ArgumentBytes = 16;
    private const int WorkPerArgument = 64;

    private static readonly byte[] TooLargeMessage = "its reply, or its records on the disk, would have more than 8 MiB"u8.ToArray();

    private readonly List<(DataCommand Command, Slot Slot, int First, int Count)> _commands = [];
    private readonly DataRun _call;
    private List<ReadOnlyMemory<byte>>? _neededKeys; // What the present command has accessed, if some records are on disk.
    private ReadOnlyMemory<byte>[] _arguments = new ReadOnlyMemory<byte>[4];
    private int _argumentCount;
    private byte[] _keyBuffer = [];
    private StateMachine? _machine;
    private long _nowMs;
    private bool _hasMetLock;
    private LogIndex? _start; // The position of the head's ReadStart; null without one, or if it is not from this replica's log.
    private bool _hasMetChange; // A command has looked up a key that may have changed since _start.
    private int _unchangedCommands; // The commands before the first such command.
    private int _prefetchedCommands; // The records of the commands before this index were already requested.

    // The number and size of the records that the present command has found.
    private int _foundRecords;
    private long _foundBytes;

    // The latest expiry among the found records that have expired by the clock, but not yet by the log time (the latest timestamp in the
    // log); 0 if there is none. The read must wait until the log time makes that expiry final.
    private long _pendingExpiryMs;

    /// <summary>Creates a read without commands.</summary>
    public RedisRead() => _call = new DataRun(this);

    internal RedisRead(DecodedBatch batch, Slot slot)
        : this()
    {
        Head = batch.Head;
        foreach (var (command, arguments) in batch.Commands)
        {
            var ownSlot = Head.Start is null ? slot : Slot.Of(command.KeysOf(arguments).FirstOrDefault().Span);
            arguments.CopyTo(Add(command, ownSlot, arguments.Length));
        }
    }

    /// <summary>The database, and the size limit for replies.</summary>
    public BatchHead Head { get; set; }

    /// <summary>The number of commands.</summary>
    public int Count => _commands.Count;

    /// <summary>The number of commands that have a reply, which is also the index of the next command to run.</summary>
    public int Answered { get; private set; }

    /// <summary>The approximate memory that this instance keeps for reuse.</summary>
    public int Bytes => _call.Reply.Capacity + _keyBuffer.Length + (2 * _arguments.Length * ArgumentBytes);

    /// <summary>
    /// Whether the next command keeps many pages in memory. Only one such read at a time may do so (<see cref="LongReadTurn"/>).
    /// </summary>
    internal bool IsLong { get; private set; }

    /// <summary>Whether another read holds the <c>LongReadTurn</c>.</summary>
    internal bool LacksTurn { get; set; }

    /// <summary>
    /// Transactions prepared after this entry do not block the read. Only for a single key: see <see cref="Part.HoldsUp"/>.
    /// </summary>
    internal LogIndex FirstBlockedAt { get; init; } = new(ulong.MaxValue);

    long IDataRecords.NowMs => _nowMs;

    long IDataRecords.LogTimeMs => _machine!.LogTimeMs;

    ShardTime IDataRecords.Time => _machine!.Ownership.Time;

    bool IDataRecords.IsDatabase => !Head.Prefix.IsEmpty;

    bool IDataRecords.IsInMemory => IsInMemory;

    private bool IsInMemory => _machine!.Store.Cache is not { IsWhole: false };

    /// <summary>Adds a valid command whose keys have one slot. Returns where to put its arguments, with the name.</summary>
    public Span<ReadOnlyMemory<byte>> Add(DataCommand command, Slot slot, int arguments)
    {
        _commands.Add((command, slot, _argumentCount, arguments));
        _argumentCount += arguments;
        if (_argumentCount > _arguments.Length)
        {
            Array.Resize(ref _arguments, Math.Max(_argumentCount, 2 * _arguments.Length));
        }

        return _arguments.AsSpan(_argumentCount - arguments, arguments);
    }

    /// <summary>Forgets commands and replies.</summary>
    public void Clear()
    {
        _arguments.AsSpan(0, _argumentCount).Clear();
        _commands.Clear();
        _call.Reply.Clear();
        _argumentCount = 0;
        Answered = 0;
        _prefetchedCommands = 0;
        _hasMetChange = false;
        _unchangedCommands = 0;
        _machine = null;
        _neededKeys = null;
        IsLong = false;
    }

    /// <summary>Announces the first key of each remaining command.</summary>
    internal void AnnounceKeys(LeafIndex leaves)
    {
        for (var index = Answered; index < Count; index++)
        {
            var (command, _, first, count) = _commands[index];
            if (command.FirstKey > 0 && command.FirstKey < count)
            {
                leaves.Announce(KeyOf(_arguments[first + command.FirstKey].Span));
            }
        }
    }

    /// <summary>Runs the remaining commands. The result is set once the read is <see cref="ReadState.Answered"/>.</summary>
    /// <remarks>The <c>group</c> of the replica matters only for a <see cref="ReadStart"/>.</remarks>
    internal ReadOutcome Run(StateMachine machine, long atMs, ref int budget, out CommandResult result, GroupId group = default)
    {
        // A start beyond the applied entries is from a part of the log that a forced recovery has discarded.
        _start = Head.Start is { } start && start.Group == group && start.Index <= machine.LastApplied ? start.Index : null;
        _hasMetChange |= _start is null;
        _machine = machine;
        _nowMs = Math.Max(machine.LogTimeMs, atMs);
        _hasMetLock = false;
        result = default;
        CommandResult? refusal = null;
        for (; Answered < Count; Answered++)
        {
            var slot = _commands[Answered].Slot;
            refusal = machine.SlotRefusal(slot, stale: false);
            if (refusal is not null)
            {
                break;
            }

            if (budget <= 0)
            {
                return new(ReadState.AwaitsTurn);
            }

            // Waiting for another long read, or for a batch that is half written in this slot, is treated like waiting for the disk.
            var mustWait = (IsLong && LacksTurn) || machine.HalfWritten == slot;
            var fetch = mustWait ? RangeFetch.WaitsForDisk : FetchNextCommand(machine.Store);
            if (fetch == RangeFetch.WaitsForDisk)
            {
                return new(ReadState.AwaitsDisk);
            }

            var recordsFit = fetch == RangeFetch.Ready;
            var outcome = RunNextCommand(recordsFit, ref budget);
            if (outcome == RunOutcome.NotFetched)
            {
                RequestNeededKeys(machine.Store);
                return new(ReadState.AwaitsDisk);
            }

            _neededKeys = null;
            IsLong = false;
            if (_hasMetLock)
            {
                // The gateway resends the command through the log, where it queues for the lock.
                refusal = CommandResult.Of(new Reason.Conflict());
                break;
            }

            if (_pendingExpiryMs > 0)
            {
                return new(ReadState.Late, _pendingExpiryMs);
            }

            if (outcome == RunOutcome.TooLong)
            {
                // If the caller has allowed less than the maximum for replies, there is no error: it may retry with a higher limit.
                var mayRetry = recordsFit && Head.ReplyBytes < RedisBatch.MaxReplyBytes;
                refusal = mayRetry ? null : new(ResultCode.BadRequest, default, TooLargeMessage);
                break;
            }

            _call.Reply.Keep(_foundRecords);
            _unchangedCommands += _hasMetChange ? 0 : 1;
        }

        // If some commands have replies, the result is those replies, and the caller sends the remaining commands again.
        var version = Head.Start is { } asked
            ? ReadStart.Report(asked.Group == group ? machine.LastApplied : LogIndex.Zero, _unchangedCommands)
            : MissingKeys.MomentOf(machine, _commands[0].Slot);
        result = Answered == 0 && refusal is { } refused ? refused : new(ResultCode.Ok, version, _call.Reply.Kept);
        return new(ReadState.Answered);
    }

    bool IDataRecords.MayUse(ReadOnlyMemory<byte> key) => RedisBatch.MayUse(KeyOf(key.Span), _commands[Answered].Slot);

    void IDataRecords.Prefetch(IEnumerable<byte[]> keys) =>
        _machine!.Store.Prefetch(keys.Select(key => RedisDatabase.KeyOf(Head.Prefix, key)));

    ulong IDataRecords.NextChance() => StableHash.Mix(++_machine!.ReadPicks);

    bool IDataRecords.TryFetchPage(ReadOnlyMemory<byte> key, out ReadOnlyMemory<byte> page)
    {
        if (!Fetch(key))
        {
            page = default;
            return false;
        }

        page = _machine!.Store.TryGet(key.Span, out var record) ? record.Value : throw DataErrors.LostPage();
        return !page.IsEmpty;
    }

    bool IDataRecords.TryFindTimer(byte[] key, out Record timer) =>
        Fetch(key) ? _machine!.Store.TryGet(key, out timer) : throw new CommandInterruptedException(error: null);

    void IDataRecords.DependOn(long expiresAtMs)
    {
        if (expiresAtMs <= _machine!.LogTimeMs)
        {
            // If the field has expired during a hold, a script may still renew it.
            _hasMetLock |= expiresAtMs > _machine.Guards.Holds.TimeOf(_commands[Answered].Slot);
            _hasMetChange = true; // The field may have been alive at the start.
        }
        else if (expiresAtMs <= _nowMs)
        {
            _pendingExpiryMs = _nowMs; // The command may depend on further fields that have expired by now.
        }
    }

    bool IDataRecords.TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        if (!IsInMemory && !Fetch(RedisDatabase.KeyOf(Head.Prefix, key)))
        {
            throw new CommandInterruptedException(error: null);
        }

        // A transaction locks a Redis database as a whole, by its prefix. A hold, which stops expiry for a script, blocks like a lock.
        var lockKey = Head.Prefix.IsEmpty ? key : Head.Prefix;
        _hasMetLock |= _machine!.HoldsUp(lockKey, FirstBlockedAt);
        _hasMetLock |= _machine.Guards.Holds.Any && _machine.Guards.Holds.Keeps(KeyOf(key.Span));
        _hasMetChange = _hasMetChange || _machine.History.RecentChanges.MayHaveChanged(KeyOf(key.Span), _start.GetValueOrDefault());
        if (!TryGet(KeyOf(key.Span), out record))
        {
            return false;
        }

        if (LogTime.IsExpired(record.ExpiresAtMs, _machine.LogTimeMs))
        {
            _hasMetChange = true; // The record may have been alive at the start.
            return false;
        }

        if (RecordTypes.HasExpiringFields(record.Value.Span))
        {
            // Any prepared transaction may have seen a field that has expired since, so this read can't be ordered before it.
            _hasMetLock |= _machine.HoldsUp(lockKey, new LogIndex(ulong.MaxValue));
            if (FieldExpiries.HaveAllExpired(this, record.Value))
            {
                return false;
            }
        }

        if (_machine.Store.Reads is { } reads && _call.Command.CountsAsUse(Head.IsNoTouch))
        {
            reads.Note(KeyOf(key.Span));
        }

        _foundRecords++;
        _foundBytes += record.Value.Length;
        if (LogTime.IsExpired(record.ExpiresAtMs, _nowMs))
        {
            _pendingExpiryMs = Math.Max(_pendingExpiryMs, record.ExpiresAtMs);
        }

        return true;
    }

    private bool TryGet(ReadOnlySpan<byte> key, out Record record) =>
        _machine!.Store.Cache?.Leaves is { IsInUse: true } leaves ? leaves.TryGet(key, out record) : _machine.Store.TryGet(key, out record);

    // Runs the next command, unless its records don't fit into memory together, and charges its work to the budget.
    private RunOutcome RunNextCommand(bool recordsFit, ref int budget)
    {
        var (command, _, first, count) = _commands[Answered];
        _foundRecords = 0;
        _foundBytes = 0;
        _pendingExpiryMs = 0;
        _neededKeys = null;
        _call.Reply.IsResp2 = Head.IsResp2;
        var replySpace = Head.ReplyBytes - _call.Reply.KeptBytes;
        var outcome = recordsFit ? _call.Run(command, new(_arguments, first, count), replySpace) : RunOutcome.TooLong;
        var work = _foundBytes + _call.ReadBytes + (_call.Steps * Work.OfStep) + (count * WorkPerArgument);
        budget -= (int)Math.Min(budget, work);
        return outcome;
    }

    // The present command has met a record that is on disk. Requests all that it needs, so that it can run again from its start later.
    private void RequestNeededKeys(ChecksummedStore store)
    {
        _neededKeys!.AddRange(KeysOf(Answered));
        IsLong = _call.NeedsMuch;
        if (IsLong && LacksTurn)
        {
            _neededKeys = null; // Nothing is loaded until this read has the turn.
        }

        _ = store.Fetch(_neededKeys ?? []);
    }

    private bool Fetch(ReadOnlyMemory<byte> key)
    {
        if (!IsInMemory)
        {
            _neededKeys ??= [];
            _neededKeys.Add(key);
        }

        // A record that is not in memory is not requested here. Run does that, unless the read must wait for the LongReadTurn.
        return _machine!.Store.Knows(key.Span) && _machine.Store.Fetch(key.Span);
    }

    // Brings the records of the next command into memory, if they fit there together.
    private RangeFetch FetchNextCommand(ChecksummedStore store)
    {
        if (IsInMemory)
        {
            return RangeFetch.Ready;
        }

        if (_neededKeys is not null)
        {
            return store.Fetch(_neededKeys) ? RangeFetch.Ready : RangeFetch.WaitsForDisk;
        }

        var (command, _, first, count) = _commands[Answered];
        var keys = command.KeysAmong(new ArraySegment<ReadOnlyMemory<byte>>(_arguments, first, count));
        var bytes = 0L;
        for (var known = 0; known < keys.Count; known++)
        {
            var key = KeyOf(_arguments[first + keys[known]].Span);
            if (!store.Fetch(key))
            {
                return bytes > RedisBatch.MaxReplyBytes ? RangeFetch.TooLarge : RequestMissing(store, known);
            }

            // The sum only matters for a later key that is missing, so the last record is not looked up.
            var isLastKey = known + 1 == keys.Count;
            if (!isLastKey && store.TryGet(key, out var record))
            {
                bytes += record.Value.Length;
            }
        }

        return RangeFetch.Ready;
    }

    // The present command has its first `known` records in memory, and lacks the next one. Keeps the known records in memory. Then requests
    // the command's remaining records, and those of later commands, so that the disk reads overlap.
    private RangeFetch RequestMissing(ChecksummedStore store, int known)
    {
        if (known > 0)
        {
            _ = store.Fetch(KeysOf(Answered).Take(known + 1));
        }

        // The first missing record has already been requested, and counts towards the limit.
        var keysLeft = ChecksummedStore.FetchedTogether - 1;
        keysLeft -= Prefetch(store, Answered, firstKey: known + 1, keysLeft);
        var next = Math.Max(_prefetchedCommands, Answered + 1);
        _prefetchedCommands = Math.Min(Count, Answered + ChecksummedStore.FetchedTogether);
        for (; next < _prefetchedCommands && keysLeft > 0; next++)
        {
            keysLeft -= Prefetch(store, next, firstKey: 0, keysLeft);
        }

        return RangeFetch.WaitsForDisk;
    }

    // Requests the records of a command, and returns for how many keys.
    private int Prefetch(ChecksummedStore store, int index, int firstKey, int maxKeys)
    {
        var (command, _, first, count) = _commands[index];
        var keys = command.KeysAmong(new ArraySegment<ReadOnlyMemory<byte>>(_arguments, first, count));
        var end = Math.Min(keys.Count, firstKey + maxKeys);
        for (var i = firstKey; i < end; i++)
        {
            _ = store.Fetch(KeyOf(_arguments[first + keys[i]].Span));
        }

        return Math.Max(0, end - firstKey);
    }

    private IEnumerable<ReadOnlyMemory<byte>> KeysOf(int index)
    {
        var (command, _, first, count) = _commands[index];
        return command.KeysOf(_arguments[first..(first + count)]).Select(key => RedisDatabase.KeyOf(Head.Prefix, key));
    }

    // Puts the database's prefix before a key. The result is valid until the next call.
    private ReadOnlySpan<byte> KeyOf(ReadOnlySpan<byte> key)
    {
        if (Head.Prefix is not { IsEmpty: false } prefix)
        {
            return key;
        }

        if (_keyBuffer.Length < prefix.Length + key.Length)
        {
            _keyBuffer = new byte[prefix.Length + key.Length];
        }

        prefix.CopyTo(_keyBuffer);
        key.CopyTo(_keyBuffer.AsSpan(prefix.Length));
        return _keyBuffer.AsSpan(0, prefix.Length + key.Length);
    }
}
