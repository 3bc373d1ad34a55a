using System.Text;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Keys;
using Flotilla.Shards.Apply;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Implements <c>SCAN</c>, <c>KEYS</c> and <c>DBSIZE</c> for a Lua script that runs at the leader. It lists the stored keys of a Redis
/// database, merged with the uncommitted changes of this script and of those that have run just before it (its <em>round</em>).
/// <para>It reads only the key range of the pattern's prefix, bypasses the cache, and loads no values. So the size of the database does not
/// matter. Each command is an iterator that yields its pauses, and writes its reply at the end.</para>
/// </summary>
internal sealed class ScriptListing(StateMachine machine, ChangeSet changes, Workspace records, ListingCursors cursors)
{
    /// <summary>The <see cref="Apply.Work"/> between two pauses of a command.</summary>
    public const int WorkPerStep = 32 << 10;

    private const int KeysPerStep = 1000;
    private const long MaxComparisons = 16 << 20;
    private const string TooManyKeys = "a reply may have 8 MiB: list the keys with SCAN";

    /// <summary>With up to this many keys, a scan without <c>COUNT</c> has one page, and a count leaves out expired keys.</summary>
    private const int FewKeys = 10_000;

    private RecordCursor? _storeCursor;
    private byte[] _storeCursorEnd = [];

    /// <summary>The work since the caller has last reset it.</summary>
    public long Work { get; set; }

    /// <summary>The limit that a command has met; null if none has.</summary>
    public string? Exceeded { get; private set; }

    private ChecksummedStore Store => machine.Store;

    private long? StoredKeys => Store.Counts.Databases.KeysOf(records.Prefix.Span);

    /// <summary><c>SCAN</c>. An unknown cursor begins anew, so a scan may return keys twice, but misses none.</summary>
    public IEnumerable<Pause> Scan(ReadOnlyMemory<byte>[] arguments)
    {
        if (ScanOptions.Read(arguments, out var error) is not { } options)
        {
            BeginReply().Error(error);
            yield break;
        }

        var walk = Begin(options.Pattern, options.Type);
        if (options.Cursor != 0 && cursors.Find(options.Cursor) is { } from && walk.Has(from))
        {
            walk.From = from;
        }

        var count = options.Count ?? (StoredKeys <= FewKeys ? FewKeys : KeysPerStep);
        var keys = new List<ReadOnlyMemory<byte>>();
        foreach (var pause in VisitRecords(walk, count, keys.Add))
        {
            yield return pause;
        }

        var reply = BeginReply();
        reply.Array(2);
        reply.Bytes(Encoding.ASCII.GetBytes($"{(walk.HasEnded ? 0 : cursors.Add(walk.From))}"));
        Write(keys, reply);
    }

    /// <summary><c>KEYS</c>.</summary>
    public IEnumerable<Pause> Keys(ReadOnlyMemory<byte> pattern)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        foreach (var pause in VisitRecords(Begin(pattern), long.MaxValue, keys.Add))
        {
            yield return pause;
        }

        Write(keys, BeginReply());
    }

    /// <summary><c>DBSIZE</c>. As in Redis, the count of a large database may include keys that have just expired.</summary>
    public IEnumerable<Pause> Count()
    {
        var count = 0L;
        var pauses = StoredKeys > FewKeys ? CountFromStoredTotal() : WalkAll(_ => count++);
        foreach (var pause in pauses)
        {
            yield return pause;
        }

        BeginReply().Number(count);

        // Takes the stored count, and corrects it by the uncommitted changes. The slot's mark changes with every write to the slot. So
        // the count restarts if an earlier batch of the round is applied during a pause.
        IEnumerable<Pause> CountFromStoredTotal()
        {
            ulong? slotMark = null;
            while (slotMark != machine.Guards.MarkOf(records.Slot))
            {
                slotMark = machine.Guards.MarkOf(records.Slot);
                count = StoredKeys ?? 0;
                Work += changes.Count * Apply.Work.OfCommand;
                var changesInDatabase = changes.All.Where(change => change.Key.Span.StartsWith(records.Prefix.Span));
                foreach (var pause in Store.ForEach(changesInDatabase, static change => change.Key, change => count += KeysAddedBy(change)))
                {
                    yield return pause;
                }
            }
        }
    }

    /// <summary>Adds the keys of the database to a list. It stops soon after they exceed a number, or so many bytes.</summary>
    public IEnumerable<Pause> List(List<ReadOnlyMemory<byte>> keys, int maxRecords, int maxBytes)
    {
        var bytes = 0L;
        return WalkAll(Add).TakeWhile(_ => keys.Count <= maxRecords && bytes <= maxBytes);

        void Add(ReadOnlyMemory<byte> key)
        {
            keys.Add(key);
            bytes += key.Length;
        }
    }

    // 1 if a change creates its key, -1 if it removes the key, and otherwise 0.
    private int KeysAddedBy(ChangeSet.Change change)
    {
        var keysAfter = change.Record is null ? 0 : 1;
        var keysBefore = Store.TryGet(change.Key.Span, out _) ? 1 : 0;
        return keysAfter - keysBefore;
    }

    private IEnumerable<Pause> WalkAll(Action<ReadOnlyMemory<byte>> onKey) =>
        VisitRecords(Begin(ScanOptions.Any) with { IsForReply = false }, long.MaxValue, onKey);

    private Walk Begin(ReadOnlyMemory<byte> pattern, string? type = null)
    {
        var first = RedisDatabase.KeyOf(records.Prefix, Glob.PrefixOf(pattern)).ToArray();
        return new Walk(first, Prefixes.Behind(first)!, pattern, type) { From = first };
    }

    // Visits a limited number of stored records, and passes the matching keys to an action, in the form that their client uses.
    private IEnumerable<Pause> VisitRecords(Walk walk, long maxRecords, Action<ReadOnlyMemory<byte>> onKey)
    {
        if (_storeCursor is null || !_storeCursorEnd.AsSpan().SequenceEqual(walk.End))
        {
            _storeCursorEnd = walk.End;
            _storeCursor = Store.OpenKeys(walk.End);
        }

        while (!walk.HasEnded && maxRecords > 0 && Exceeded is null)
        {
            // The page ends where it is full, or else at the first key that must come from the disk, or else at the end of the range.
            var page = new Page(walk.End, (int)Math.Min(maxRecords, KeysPerStep));
            var firstKeyOnDisk = _storeCursor.VisitKnown(walk.From, ref page);
            var end = page.Next ?? firstKeyOnDisk ?? walk.End;
            foreach (var record in WithChanges(page.Records, walk.From, end))
            {
                TakeIfMatching(walk, record, onKey);
            }

            maxRecords -= page.Records.Count;
            walk.From = end;
            if (!walk.HasEnded && maxRecords > 0)
            {
                yield return firstKeyOnDisk is null ? Pause.ForOthers : Pause.ForRecords;
            }
        }
    }

    // The records of a key range as the script sees them, in order: the stored ones without those that are changed or expired, plus those
    // that the round has written.
    private IEnumerable<Listed> WithChanges(List<Listed> stored, byte[] from, byte[] end)
    {
        Work += stored.Count * Apply.Work.OfCommand;
        stored.RemoveAll(record => changes.Has(record.Key) || LogTime.IsExpired(record.ExpiresAtMs, records.LogTimeMs));
        var storedCount = stored.Count;
        foreach (var key in changes.WrittenKeys(from, end))
        {
            Work += Apply.Work.OfCommand;
            if (changes.TryFind(key, records.LogTimeMs, out var record))
            {
                stored.Add(new Listed(key, RecordTypes.Of(record.Value.Span), record.ExpiresAtMs));
            }
        }

        var hasAddedKeys = stored.Count > storedCount;
        return hasAddedKeys ? stored.OrderBy(static record => record.Key, BytewiseOrder.Instance) : stored;
    }

    private void TakeIfMatching(Walk walk, Listed record, Action<ReadOnlyMemory<byte>> onKey)
    {
        var key = record.Key[records.Prefix.Length..];
        var matches = Glob.Matches(walk.Pattern.Span, key.Span, MaxComparisons - Work, out var comparisons);
        Work += comparisons;
        if (Work >= MaxComparisons)
        {
            Exceeded = "this pattern would take too long";
        }

        if (matches && (walk.Type is null || walk.Type == RecordTypes.NameOf(record.Type)))
        {
            records.NoteExpiry(record.ExpiresAtMs);
            onKey(key);
            walk.Bytes += walk.IsForReply ? key.Length + ReplyWriter.FrameBytes : 0;
            if (walk.Bytes > records.Limits.ReplyBytes)
            {
                Exceeded = TooManyKeys;
            }
        }
    }

    private void Write(List<ReadOnlyMemory<byte>> keys, ReplyWriter reply)
    {
        reply.Array(keys.Count);
        keys.ForEach(key => reply.Bytes(key.Span));
        if (reply.IsTooLong)
        {
            Exceeded ??= TooManyKeys;
        }
    }

    private ReplyWriter BeginReply()
    {
        records.Reply.Begin(records.Limits.ReplyBytes);
        return records.Reply;
    }

    private readonly record struct Listed(ReadOnlyMemory<byte> Key, RecordType Type, long ExpiresAtMs);

    /// <summary>An iteration over the keys from <c>First</c> up to, but not including, <c>End</c>.</summary>
    private sealed record Walk(byte[] First, byte[] End, ReadOnlyMemory<byte> Pattern, string? Type)
    {
        /// <summary>The first key that has not been visited yet.</summary>
        public required byte[] From { get; set; }

        /// <summary>The keys that match go into a reply.</summary>
        public bool IsForReply { get; init; } = true;

        /// <summary>The bytes that the keys so far take in the reply.</summary>
        public long Bytes { get; set; }

        public bool HasEnded => !Has(From);

        public bool Has(ReadOnlySpan<byte> key) => key.SequenceCompareTo(First) >= 0 && key.SequenceCompareTo(End) < 0;
    }

    private struct Page(byte[] end, int maxRecords) : IRecordVisitor
    {
        public List<Listed> Records { get; } = [];

        /// <summary>The key before which the iteration has stopped; null if it has not stopped.</summary>
        public byte[]? Next { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            var isPastEnd = key.SequenceCompareTo(end) >= 0;
            if (isPastEnd || Records.Count == maxRecords)
            {
                Next = isPastEnd ? end : key.ToArray();
                return false;
            }

            Records.Add(new Listed(key.ToArray(), RecordTypes.Of(RecordSelection.HeadOf(value)), expiresAtMs));
            return true;
        }
    }
}
