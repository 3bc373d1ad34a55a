using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Prefetches from the disk the records that the coming log entries will need. So the disk reads for a new entry overlap the entry's fsync,
/// and the reads for a backlog of entries overlap each other. Prefetching changes no result, so the entries need not be committed yet.
/// <para>A <em>flush</em> is one pass in which the replica processes the inputs that have arrived.</para>
/// </summary>
internal sealed class ReadAhead(ReplicaContext context, CommittedEntries entries) : ReplicaPart(context)
{
    private const int MaxKeys = 2048;
    private const int MaxLogBytes = 1 << 20;

    /// <summary>A flush looks up so many keys at most, so that it stays short.</summary>
    private const int KeysPerFlush = 64;

    /// <summary>The requested records take at most about 1/n of the cache, so that they are not evicted before their turn.</summary>
    private const int PartOfCache = 8;

    /// <summary>Read-ahead stops after this many consecutive cache hits, since it costs a second parse of each entry.</summary>
    private const int HitsUntilIdle = 1024;

    /// <summary>The entries whose records were requested and that are not applied yet, each with its number of keys.</summary>
    private readonly Queue<(LogIndex Index, int Keys)> _unapplied = new();

    private readonly List<ParsedCommand> _commands = [];

    /// <summary>The keys of entry <see cref="_lastScanned"/> that were not looked up yet.</summary>
    private readonly Queue<(ReadOnlyMemory<byte> Key, bool IsBlindWrite)> _keysToLookUp = new();

    private LogIndex _lastScanned;

    /// <summary>The sum of the keys in <see cref="_unapplied"/>.</summary>
    private int _requestedKeys;

    /// <summary>How many more cache hits in a row turn read-ahead off; 0 or less while it is off.</summary>
    private int _hitsLeft;

    /// <summary>Requests the records of further entries, if the log has lately needed the disk. Once a flush.</summary>
    public void Request()
    {
        if (Context.Run.IsFetchingForCommand)
        {
            _hitsLeft = HitsUntilIdle;
        }

        if (_hitsLeft <= 0 || _lastScanned <= LastApplied)
        {
            _keysToLookUp.Clear();
        }

        if (_hitsLeft <= 0 || Machine.Store.Cache is not { IsWhole: false } cache)
        {
            return; // Read-ahead is off, or all records are in memory.
        }

        while (_unapplied.TryPeek(out var oldest) && oldest.Index <= LastApplied)
        {
            _requestedKeys -= _unapplied.Dequeue().Keys;
        }

        // First finish the keys that the last flush has left.
        var lookups = LookUp(cache, KeysPerFlush);
        var maxKeys = MaxKeysAhead(cache);

        // Skip the entries that are applied, or partly applied.
        _lastScanned = LogIndex.Max(_lastScanned, Machine.IsPaused ? LastApplied.Next : LastApplied);

        // Wait until half of the requested records are used, so that many reads are batched.
        if (_requestedKeys > maxKeys / 2 || _lastScanned >= Raft.Log.LastIndex)
        {
            return;
        }

        foreach (var entry in entries.After(Raft, _lastScanned, MaxLogBytes))
        {
            if (_requestedKeys >= maxKeys || lookups >= KeysPerFlush)
            {
                break;
            }

            QueueKeysOf(in entry, maxKeys - _requestedKeys);

            // An entry without keys counts as one key, so that the limits also bound the number of entries.
            var keys = Math.Max(1, _keysToLookUp.Count);
            lookups += Math.Max(1, LookUp(cache, KeysPerFlush - lookups));
            _unapplied.Enqueue((entry.Index, keys));
            _requestedKeys += keys;
            _lastScanned = entry.Index;
        }
    }

    private static int MaxKeysAhead(RecordCache cache)
    {
        var averageRecordBytes = 1 + (cache.WholeBytes / Math.Max(1, cache.Count));
        var readAheadBytes = Math.Min(cache.MaxBytes, cache.MaxLongBytes) / PartOfCache;
        return (int)Math.Clamp(readAheadBytes / averageRecordBytes, 1, MaxKeys);
    }

    // Returns how many keys it has looked up.
    private int LookUp(RecordCache cache, int maxKeys)
    {
        var keys = 0;
        while (keys < maxKeys && _keysToLookUp.TryDequeue(out var next))
        {
            // Fetch requests a record that is not in memory, and then returns false. Such a miss keeps read-ahead on.
            var key = next.Key.Span;
            var isHit = key.IsEmpty || (next.IsBlindWrite ? cache.FetchForWrite(key) : cache.Fetch(key));
            _hitsLeft = isHit ? _hitsLeft - 1 : HitsUntilIdle;
            keys++;
        }

        return keys;
    }

    private void QueueKeysOf(in Entry entry, int maxKeys)
    {
        try
        {
            if (EntryRun.HasCommands(entry))
            {
                _ = CommandCodec.Parse(entry.Payload, _commands, out _);
            }
        }
        catch (MalformedPayloadException)
        {
            // A malformed entry is reported when it is applied, if it is committed.
        }

        var keys = _commands.SelectMany(static command => command.KeysToBegin(), static (command, key) => (key, command.IsBlindWrite));
        foreach (var key in keys.Take(maxKeys))
        {
            _keysToLookUp.Enqueue(key);
        }

        _commands.Clear();
    }
}
