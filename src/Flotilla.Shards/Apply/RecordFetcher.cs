using System.Runtime.InteropServices;
using Flotilla.Data.Cache;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Brings the records of an entry's next command from the disk. A command begins only with all records that it names in memory. While it
/// waits, those of later commands are read too.
/// </summary>
/// <remarks>
/// The pages of a collection are known only when a Redis command reaches them. If one is on disk, <see cref="DataRun"/> undoes the command,
/// and its <see cref="RedisBatchRun"/> pauses. This class then fetches what the batch lacks, and the command runs again from its start.
/// </remarks>
internal sealed class RecordFetcher(EntryContext entry, List<ParsedCommand> commands)
{
    private readonly ChecksummedStore _store = entry.Machine.Store;
    private readonly List<ReadOnlyMemory<byte>> _keysToLoad = [];
    private int _loadedCommands; // The records of the commands before this position were already loaded into the CPU's cache.
    private int _prefetchedCommands; // The records of the commands before this position were already requested.

    /// <summary>Whether the database of the present command is in memory, if the command lists its keys.</summary>
    public RangeFetch Database { get; private set; }

    public void BeginEntry()
    {
        _loadedCommands = 0;
        _prefetchedCommands = 0;
    }

    public void EndCommand() => Database = RangeFetch.NotNeeded;

    /// <summary>Whether the present command can begin, or its paused batch continue. If not, records were requested.</summary>
    public bool TryFetch(in ParsedCommand command, RedisBatchRun? paused)
    {
        // A transaction with a command such as KEYS needs all records of its Redis database, unless they are known to be too large.
        if (paused is null && Database != RangeFetch.TooLarge && ListsDatabase(in command))
        {
            Database = entry.Changes.FetchRange(command.Redis!.Head.Prefix.Span, entry.Budget.Limits);
            if (Database == RangeFetch.WaitsForDisk)
            {
                return false;
            }
        }

        // A cache that lacks records is searched for the keys in advance anyway, to find out which of them are on the disk.
        if (entry.Position >= _loadedCommands && _store.Cache is { IsWhole: true } cache)
        {
            LoadIntoCpuCache(cache.Paths);
        }

        var hasAllInMemory = _store.Cache is not { IsWhole: false };
        if (hasAllInMemory || TryFetchKeys(in command, paused))
        {
            return true;
        }

        PrefetchLaterCommands();
        return false;
    }

    /// <summary>Requests the records of some commands after the present one.</summary>
    public void PrefetchLaterCommands()
    {
        var from = Math.Max(_prefetchedCommands, entry.Position + 1);
        _prefetchedCommands = entry.Position + ChecksummedStore.FetchedTogether;
        foreach (var command in commands.Take(from.._prefetchedCommands))
        {
            if (command.IsBlindWrite)
            {
                _ = _store.FetchForWrite(command.Command.Key.Span);
            }
            else
            {
                _store.Prefetch(command.KeysToBegin());
            }
        }
    }

    private static bool ListsDatabase(in ParsedCommand command) =>
        command is { Step: null, Redis: { Head.Form: BatchForm.Transaction, HasRange: true } };

    private void LoadIntoCpuCache(PathLoader paths)
    {
        _loadedCommands = entry.Position;
        foreach (ref readonly var command in CollectionsMarshal.AsSpan(commands)[entry.Position..])
        {
            var keys = KeysOfTransaction(in command);
            var isPlain = !command.IsBatch && command.Settlement is null;
            if (_loadedCommands > entry.Position && _keysToLoad.Count + Math.Max(1, keys.Length) > PathLoader.MaxKeys)
            {
                break;
            }

            _keysToLoad.AddRange(isPlain ? [command.Command.Key] : keys[..Math.Min(keys.Length, PathLoader.MaxKeys)]);
            _loadedCommands++;
        }

        paths.Load(CollectionsMarshal.AsSpan(_keysToLoad));
        _keysToLoad.Clear();
    }

    // The keys of a step, or of the part that a Finish writes. Other batches are left out: their keys share a slot, and often repeat.
    private ReadOnlySpan<ReadOnlyMemory<byte>> KeysOfTransaction(in ParsedCommand command) =>
        command.Settlement is Settlement.Finish { Attempts: [var attempt] }
            ? entry.Machine.Transactions.PartOf(attempt.Id)?.Keys
            : command.KeysOfStep;

    private bool TryFetchKeys(in ParsedCommand command, RedisBatchRun? paused)
    {
        if (paused is not null)
        {
            paused.NoteEviction();
            return _store.Fetch(paused.Needed);
        }

        if (command.IsBatch)
        {
            return _store.Fetch(entry.Budget.Keys ?? command.KeysToBegin());
        }

        var key = command.Command.Key;
        return key.IsEmpty || (command.IsBlindWrite ? _store.FetchForWrite(key.Span) : _store.Fetch(key.Span));
    }
}
