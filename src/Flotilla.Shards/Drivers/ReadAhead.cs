using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Requests the records of entries before their turn. So the reads for a new entry overlap its sync, and those of a backlog overlap each
/// other. It changes no result, so the entries need not be committed.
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
    private const int HitsUntilRest = 1024;

    private readonly Queue<(LogIndex Index, int Keys)> _unapplied = new();
    private readonly List<ParsedCommand> _commands = [];
    private readonly Queue<ReadOnlyMemory<byte>> _next = new(); // The keys of entry _through that were not looked up yet.
    private LogIndex _through;
    private int _keys;
    private int _hitsLeft;

    /// <summary>Requests the records of further entries, if the log has lately needed the disk. Once a flush.</summary>
    public void Request()
    {
        if (Context.Run.IsFetchingForCommand)
        {
            _hitsLeft = HitsUntilRest;
        }

        if (_hitsLeft <= 0 || _through <= LastApplied)
        {
            _next.Clear();
        }

        if (_hitsLeft <= 0 || Machine.Store.Cache is not { IsWhole: false } cache)
        {
            return;
        }

        while (_unapplied.TryPeek(out var oldest) && oldest.Index <= LastApplied)
        {
            _keys -= _unapplied.Dequeue().Keys;
        }

        var lookups = LookUp(cache, KeysPerFlush);

        // Waits until half of the requested records are used, so that many reads are batched.
        var recordBytes = 1 + (cache.WholeBytes / Math.Max(1, cache.Count));
        var maxKeys = (int)Math.Clamp(Math.Min(cache.MaxBytes, cache.MaxLongBytes) / PartOfCache / recordBytes, 1, MaxKeys);
        _through = LogIndex.Max(_through, Machine.IsPaused ? LastApplied.Next : LastApplied);
        if (_keys > maxKeys / 2 || _through >= Raft.Log.LastIndex)
        {
            return;
        }

        foreach (var entry in entries.After(Raft, _through, MaxLogBytes).TakeWhile(_ => _keys < maxKeys && lookups < KeysPerFlush))
        {
            TakeKeys(in entry, maxKeys - _keys);
            var keys = Math.Max(1, _next.Count);
            lookups += Math.Max(1, LookUp(cache, KeysPerFlush - lookups));
            _unapplied.Enqueue((entry.Index, keys));
            _keys += keys;
            _through = entry.Index;
        }
    }

    // Returns how many keys it has looked up.
    private int LookUp(RecordCache cache, int maxKeys)
    {
        var keys = 0;
        for (; keys < maxKeys && _next.TryDequeue(out var key); keys++)
        {
            _hitsLeft = key.IsEmpty || cache.Fetch(key.Span) ? _hitsLeft - 1 : HitsUntilRest;
        }

        return keys;
    }

    private void TakeKeys(in Entry entry, int maxKeys)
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

        foreach (var key in _commands.SelectMany(static command => command.KeysToBegin()).Take(maxKeys))
        {
            _next.Enqueue(key);
        }

        _commands.Clear();
    }
}
