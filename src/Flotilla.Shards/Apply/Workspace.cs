using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// The view of one slot's records in which Redis commands read and write. Writes go into a <see cref="ChangeSet"/> on top of the store, and
/// the store stays unchanged until the caller commits them. So a command, or a whole batch, can be undone.
/// <para>A command that needs a record from the disk is undone, and the caller runs it again once the record is in memory. A
/// <em>database</em> is a Redis database whose keys all share one prefix and one slot. A <em>page</em> is a hidden record with a piece of a
/// large collection.</para>
/// </summary>
internal sealed class Workspace(ChecksummedStore store, ChangeSet changes) : IWritableRecords
{
    private const int BytesPerStep = 128;

    /// <summary>After this many cache misses a batch is probably scanning, so each further miss also reads neighbouring records.</summary>
    private const int MissesUntilReadAhead = 16;

    private const int ReadAheadBytes = 32 << 10;

    private static readonly DataCommand TooManyKeys = new("", 1, DataFlags.None, default, static call =>
        call.FailAtLimit("ERR in a script this command needs a database of at most 10000 keys and 8 MiB"));

    private List<ReadOnlyMemory<byte>>? _needed;
    private (int Changes, long WrittenBytes, long GrownBytes, uint IdCount, ulong Picks) _before; // What Undo restores.
    private uint _idCount;

    // The command's index in the batch (upper 32 bits), and how many random numbers it has drawn (lower 32 bits).
    private ulong _picks;
    private ulong _editsHash;
    private long _touchedBytes;
    private int _misses;

    /// <summary>The key prefix of the database; empty for the sharded key space.</summary>
    public required ReadOnlyMemory<byte> Prefix { get; set; }

    public required Slot Slot { get; set; }

    public required long NowMs { get; set; }

    /// <summary>Records that have expired by this time count as missing. It is later than <see cref="NowMs"/> only for scripts.</summary>
    public long LogTimeMs { get => Math.Max(field, NowMs); set; }

    public ShardTime Time { get; set; }

    public required int MaxValueBytes { get; set; }

    /// <summary>The version that written records get. It is unique among the workspaces whose changes are committed.</summary>
    public required Version Version { get; set; }

    /// <summary>
    /// Makes the random picks of this batch independent of those of other batches, from <see cref="ReplayRule.BatchSeeds"/> on. It must be
    /// the same at all replicas, and in the leader's run of the batch's scripts.
    /// </summary>
    public ulong Seed { get; set; }

    public int Level { get; set; } = FormatLevel.Newest;

    public EntryLimits Limits { get; set; } = EntryLimits.Default;

    /// <summary>The keys of all stored records of the database, if a command needs them.</summary>
    public List<ReadOnlyMemory<byte>>? StoredKeys { get; set; }

    /// <inheritdoc cref="DataRun.PageMemory"/>
    public PageMemory? PageMemory { get; init; }

    /// <summary>Says which keyspace notifications the changes get; null for none.</summary>
    public KeyEvents? KeyEvents { get; set; }

    /// <inheritdoc cref="BatchHead.IsNoTouch"/>
    public bool IsNoTouch { get; set; }

    public bool IsDatabase => !Prefix.IsEmpty;

    public bool IsInMemory => store.Cache is not { IsWhole: false };

    public ReplyWriter Reply => Call.Reply;

    /// <summary>The records that must be in memory together for the last command to proceed and for the changes to be committed.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Needed => changes.StoredKeys.Concat(Lacking).Concat(StoredKeys ?? []);

    /// <summary>The records of <c>Needed</c> that the last command needs.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Lacking => Named.Concat(_needed ?? []);

    /// <summary>The stored records that the last command names, if it lacked one. Fetching all avoids one rerun for each.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Named { get; private set; } = [];

    /// <summary>The bytes that all commands have written, also if a later one has replaced them.</summary>
    public long WrittenBytes { get; private set; }

    /// <summary>
    /// Selects the keys whose growth is counted in <see cref="GrownBytes"/>, which costs a lookup per write. Null for none.
    /// </summary>
    public Func<ReadOnlyMemory<byte>, bool>? CountsGrowth { get; init; }

    /// <summary>The bytes of keys, values and elements that all commands have added, less those that they have removed.</summary>
    public long GrownBytes { get; private set; }

    /// <summary>How many records the last command has found.</summary>
    public int Found { get; private set; }

    /// <summary>The last command of a script has changed a record.</summary>
    public bool HasChanged { get; private set; }

    /// <summary>The earliest expiry of the records that commands have found or listed; 0 if none expires.</summary>
    public long DueMs { get; private set; }

    /// <summary>Whether a command has found or written a hash in which fields have a TTL.</summary>
    public bool UsesFieldTtls { get; private set; }

    /// <summary>How many random numbers the present command of the batch has drawn, with the calls of its script.</summary>
    public uint Picks
    {
        get => (uint)_picks;
        set => _picks = _picks - Picks + value; // Replaces the lower 32 bits.
    }

    /// <summary>The <see cref="Work"/> of the last command.</summary>
    public long LastWork { get; private set; }

    /// <summary>The steps of all commands, with their bytes of pages. Unlike work, they are the same at all replicas.</summary>
    public long Steps { get; private set; }

    /// <inheritdoc cref="DataRun.NeedsMuch"/>
    public bool NeedsMuch => Call.NeedsMuch;

    /// <inheritdoc cref="DataRun.Exceeded"/>
    public string? Exceeded => Call.Exceeded;

    CommandLimits IDataRecords.Limits => new(Limits.CommandSteps, Limits.CommandBytes);

    private DataRun Call => field ??= new DataRun(this) { PageMemory = PageMemory, PageEdits = changes.Edits };

    /// <summary>
    /// Forgets a batch that has ended; the caller sets the properties for the next one. This must reset all state, because a replica that
    /// has restarted between two batches has a new workspace, and must get the same results.
    /// </summary>
    public void Reset()
    {
        Prefix = default;
        StoredKeys = null;
        Named = [];
        WrittenBytes = 0;
        GrownBytes = 0;
        Found = 0;
        HasChanged = false;
        DueMs = 0;
        UsesFieldTtls = false;
        LastWork = 0;
        Steps = 0;
        _before = default;
        _needed = null;
        _idCount = 0;
        _picks = 0;
        _editsHash = 0;
        _misses = 0;
        Call.EndBatch();
    }

    /// <summary>Begins the next command of the batch. Its random numbers must not depend on earlier reads, which a leader skips.</summary>
    public void BeginCommand(int index) => _picks = (ulong)index << 32;

    /// <summary>Runs a command. After <see cref="RunOutcome.NotFetched"/>, fetch what is <see cref="Needed"/>.</summary>
    /// <remarks>Pass <c>endsAtOnce</c> only if the changes are committed or cleared before the replica does anything else.</remarks>
    public RunOutcome Run(DataCommand command, ArraySegment<ReadOnlyMemory<byte>> arguments, int maxReplyBytes, bool endsAtOnce = false)
    {
        Call.EditsInPlace = endsAtOnce && changes.Count == 0 && store.AllowsEdits;
        _before = (changes.Mark, WrittenBytes, GrownBytes, _idCount, _picks);
        Found = 0;
        LastWork = 0;
        _touchedBytes = 0;
        _needed?.Clear();
        var outcome = Call.Run(command, arguments, maxReplyBytes);
        CountWritten(changes.Edits.SavedBytes);
        LastWork += Work.OfCommand + Work.OfRecords(_touchedBytes, arguments.Count) + (Call.Steps * Work.OfStep);
        if (outcome == RunOutcome.NotFetched)
        {
            Named = [.. command.KeysOf(arguments).Select(FullKeyOf).Where(key => !changes.Has(key))];
            return outcome;
        }

        Steps += Call.Steps + (Call.ReadBytes / BytesPerStep);
        _editsHash += StableHash.Mix(Call.EditsHash);
        Named = [];

        if (ReferenceEquals(command, DataCommand.Publish) && outcome == RunOutcome.Done)
        {
            changes.Messages.Add((arguments[1], arguments[2]));
        }

        // Only a write that has succeeded causes notifications.
        if (KeyEvents is not null && outcome == RunOutcome.Done && command.IsWrite && !IsError(Reply.Last.Span))
        {
            CommandNotifications.Add(Call, this, store, changes, _before.Changes);
        }

        return outcome;
    }

    /// <summary>Runs a command of a script. False if it has requested records from the disk.</summary>
    public bool TryRun(in ScriptCall call)
    {
        var database = call.Command.IsOfDatabase ? changes.FetchRange(Prefix.Span, Limits) : RangeFetch.NotNeeded;
        if (database == RangeFetch.WaitsForDisk)
        {
            // In a small cache, the records of the previous command and the range would evict each other without end.
            ForgetLacking();
            return false;
        }

        var storedKeys = StoredKeys;
        var wasResp2 = Reply.IsResp2;
        StoredKeys = database == RangeFetch.Ready ? changes.StoredKeysOf(Prefix.Span, Limits) : null;
        Reply.IsResp2 = call.IsResp2;
        var outcome = Run(database == RangeFetch.TooLarge ? TooManyKeys : call.Command, call.Arguments, Limits.ReplyBytes);
        if (outcome == RunOutcome.TooLong)
        {
            UndoAtLimit("ERR a reply may have 8 MiB, so this command was not executed");
        }

        HasChanged = changes.Mark > _before.Changes;
        changes.ForgetUndo();
        StoredKeys = storedKeys;
        Reply.IsResp2 = wasResp2;
        return outcome != RunOutcome.NotFetched;
    }

    /// <summary>The sum of <see cref="DataRun.EditsHash"/> over the commands since the last call; 0 if they have edited nothing.</summary>
    public ulong TakeEditsHash()
    {
        var hash = _editsHash;
        _editsHash = 0;
        return hash;
    }

    /// <summary>Empties <see cref="Lacking"/>, since the next command waits before it can run.</summary>
    public void ForgetLacking()
    {
        _needed?.Clear();
        Named = [];
    }

    public void Undo()
    {
        changes.Undo(_before.Changes);
        WrittenBytes = _before.WrittenBytes;
        GrownBytes = _before.GrownBytes;
        _idCount = _before.IdCount;
        _picks = _before.Picks;
    }

    /// <summary>Takes back the last command, and replaces its reply by the error of a limit.</summary>
    public void UndoAtLimit(string error)
    {
        Undo();
        Reply.Begin(RedisBatch.MaxReplyBytes);
        _ = Call.FailAtLimit(error);
    }

    /// <summary>Notes in <c>DueMs</c> that a result depends on a record with this expiry.</summary>
    public void NoteExpiry(long expiresAtMs)
    {
        if (expiresAtMs != 0 && (DueMs == 0 || expiresAtMs < DueMs))
        {
            DueMs = expiresAtMs;
        }
    }

    public void DependOn(long expiresAtMs) => NoteExpiry(expiresAtMs > LogTimeMs ? expiresAtMs : 0);

    public ReadOnlyMemory<byte> FullKeyOf(ReadOnlyMemory<byte> key) => RedisDatabase.KeyOf(Prefix, key);

    public bool MayUse(ReadOnlyMemory<byte> key) => RedisBatch.MayUse(FullKeyOf(key).Span, Slot);

    public bool TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        var fullKey = FetchOrInterrupt(key);
        var isFound = changes.TryFind(fullKey, LogTimeMs, out record) && !IsExpiredHash(record.Value);
        if (isFound)
        {
            if (store.Reads is { IsKept: true } reads && Call.Command.CountsAsUse(IsNoTouch))
            {
                reads.Note(fullKey.Span); // Followers need not report these reads to the leader.
            }

            Found++;
            _touchedBytes += record.Value.Length;
            NoteExpiry(record.ExpiresAtMs);
        }

        return isFound;
    }

    public bool TryFindTimer(byte[] key, out Record timer) =>
        Fetch(key) ? changes.TryFind(key, nowMs: 0, out timer) : throw new CommandInterruptedException(error: null);

    public void Prefetch(IEnumerable<byte[]> keys) => store.Prefetch(keys.Select(key => FullKeyOf(key)));

    public ulong NextChance()
    {
        _picks++;
        var chance = StableHash.Mix(_picks);
        return Level >= ReplayRule.BatchSeeds ? chance ^ Seed : chance;
    }

    public bool TryFetchPage(ReadOnlyMemory<byte> key, out ReadOnlyMemory<byte> page)
    {
        // The list of needed keys outlives the memory of this key, so it gets a copy.
        if (!IsInMemory && !Fetch(key.ToArray()))
        {
            page = default;
            return false;
        }

        // A page that is known not to exist means that the collection is damaged.
        if (!changes.TryFindPage(key, out page))
        {
            throw DataErrors.LostPage();
        }

        _touchedBytes += page.Length;
        return !page.IsEmpty;
    }

    public bool TryOpenInPlace(ReadOnlySpan<byte> key, out int handle)
    {
        // The command may still copy or remove the page, and the commit then needs the page's key to be known.
        var isOpen = store.Cache!.TryEdit(key, out var buffer) && PageEdits.Accepts(in buffer) && (IsInMemory || Fetch(key.ToArray()));
        handle = isOpen ? changes.Edits.Open(in buffer) : PageEdits.NoHandle;
        _touchedBytes += isOpen ? buffer.StoredBytes : 0;
        return isOpen;
    }

    public List<ReadOnlyMemory<byte>> AllKeys()
    {
        var keys = changes.KeysOf(Prefix, StoredKeys!, LogTimeMs);
        keys.ForEach(key => NoteExpiry(changes.TryFind(key, LogTimeMs, out var record) ? record.ExpiresAtMs : 0));
        LastWork += (changes.Count + keys.Sum(static key => (long)key.Length)) * Work.OfCommand;
        return keys.ConvertAll(key => key[Prefix.Length..]);
    }

    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        var fullKey = FetchOrInterrupt(key);
        DropPages(fullKey, value.Span);
        Write(fullKey, value, expiresAtMs);
    }

    public void Remove(ReadOnlyMemory<byte> key)
    {
        var fullKey = FetchOrInterrupt(key);
        DropPages(fullKey, []);
        Delete(fullKey);
    }

    public void PutRoot(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        // A new collection may replace a hash whose fields have all expired. The command has not seen that hash, and left its pages.
        var fullKey = FullKeyOf(key);
        if (UsesFieldTtls && changes.TryFind(fullKey, LogTimeMs, out var old) && IsExpiredHash(old.Value))
        {
            DropPages(fullKey, []);
        }

        if (value.IsEmpty)
        {
            Delete(fullKey);
        }
        else
        {
            Write(fullKey, value, expiresAtMs);
        }
    }

    public void PutHidden(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs, int oldBytes)
    {
        CountWritten(value.Length);
        if (value.IsEmpty)
        {
            changes.Remove(key, isNew: oldBytes == 0, oldBytes);
        }
        else
        {
            changes.Put(key, value, Version, expiresAtMs, isNew: oldBytes == 0, oldBytes);
        }
    }

    public byte[] NewId(ReadOnlyMemory<byte> key) => Root.NewId(FullKeyOf(key).Span, Version, NowMs, _idCount++);

    private static bool IsError(ReadOnlySpan<byte> reply) => reply is [(byte)'-', ..];

    private static long SizeOf(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value) => QuotaCounts.SizeOf(key.Span, value.Span).Bytes;

    private bool IsExpiredHash(ReadOnlyMemory<byte> value)
    {
        var hasTtls = RecordTypes.HasExpiringFields(value.Span);
        UsesFieldTtls |= hasTtls;
        return hasTtls && FieldExpiries.HaveAllExpired(this, value);
    }

    private void Write(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        UsesFieldTtls |= RecordTypes.HasExpiringFields(value.Span);
        CountWritten(value.Length);
        if (IsGrowthCounted(key))
        {
            GrownBytes += SizeOf(key, value) - PresentSizeOf(key);
        }

        changes.Put(key, value, Version, expiresAtMs);
    }

    private void Delete(ReadOnlyMemory<byte> key)
    {
        if (IsGrowthCounted(key))
        {
            GrownBytes -= PresentSizeOf(key);
        }

        changes.Remove(key);
    }

    private void CountWritten(int bytes)
    {
        WrittenBytes += bytes;
        _touchedBytes += bytes;
    }

    private bool IsGrowthCounted(ReadOnlyMemory<byte> key) =>
        CountsGrowth is not null && !HiddenRange.Contains(key.Span) && CountsGrowth(key);

    private long PresentSizeOf(ReadOnlyMemory<byte> key) => changes.TryFind(key, LogTimeMs, out var record) ? SizeOf(key, record.Value) : 0;

    // If a large collection is overwritten or removed, writes the garbage record that frees its pages later. The pages stay if the same
    // value is written again, which happens when only the expiry changes. The state machine itself drops the pages of an expired record.
    private void DropPages(ReadOnlyMemory<byte> key, ReadOnlySpan<byte> newValue)
    {
        var mayHavePages = changes.Count > 0 || store.HasHidden;
        if (!mayHavePages || !changes.TryFind(key, LogTimeMs, out var old))
        {
            return;
        }

        if (Garbage.Of(old.Value) is { } garbage && !old.Value.Span.SequenceEqual(newValue))
        {
            PutHidden(garbage.Key, garbage.Value, NowMs + 1, oldBytes: 0);
        }
    }

    // Returns the key with its database's prefix. If the record is not in memory, requests it and interrupts the command.
    private ReadOnlyMemory<byte> FetchOrInterrupt(ReadOnlyMemory<byte> key)
    {
        var fullKey = FullKeyOf(key);
        if (Fetch(fullKey))
        {
            return fullKey;
        }

        if (++_misses > MissesUntilReadAhead)
        {
            store.Cache!.ReadAhead(Prefix.Span, fullKey.Span, ReadAheadBytes);
        }

        throw new CommandInterruptedException(error: null);
    }

    private bool Fetch(ReadOnlyMemory<byte> key)
    {
        if (IsInMemory || changes.Has(key))
        {
            return true;
        }

        _needed ??= [];
        _needed.Add(key);
        return store.Fetch(key.Span);
    }
}
