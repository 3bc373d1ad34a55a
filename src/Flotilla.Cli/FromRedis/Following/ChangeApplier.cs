using System.Collections.Concurrent;
using System.Text;
using Flotilla.Client;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// The worker of one queue of <see cref="PendingChanges"/>. It reads each key anew in every followed database, and stores it in Flotilla.
/// A key that no longer exists or can't be stored is deleted in Flotilla, so that no stale value remains.
/// </summary>
internal sealed class ChangeApplier
{
    private const int OrdinaryKeysPerRound = 4000;
    private const int LargeKeysPerRound = 8;

    // A collection with more elements goes to the queue for large ones.
    private const int MaxOrdinaryElements = 500;

    private readonly SessionState _session;
    private readonly KeyQueue _queue;
    private readonly RedisSource _source;
    private readonly KeyReader _reader;
    private readonly KeyWriter _writer;

    // The results of the current round: record keys to delete, and keys for the other queue, as Latin-1 strings.
    private readonly ConcurrentQueue<byte[]> _toDelete = [];
    private readonly HashSet<string> _large = new(StringComparer.Ordinal);

    private ChangeApplier(SessionState session, KeyQueue queue, RedisSource source)
    {
        _session = session;
        _queue = queue;
        _source = source;
        _reader = session.Options.ReaderOf(source);
        _writer = new KeyWriter(source, _reader, session.Options.Client, session.Retries)
        {
            OnInDoubt = session.Progress.AddInDoubt,
            OnExpired = _toDelete.Enqueue,
        };
    }

    /// <summary>Works until the session ends.</summary>
    public static async Task RunAsync(SessionState session, KeyQueue queue)
    {
        using var source = await session.OpenSourceAsync();
        var applier = new ChangeApplier(session, queue, source);
        var time = session.Retries.Time;
        var stop = session.Retries.Stop;
        using var hurry = CancellationTokenSource.CreateLinkedTokenSource(stop, session.Options.Shell.Stop);
        while (true)
        {
            var keys = await session.Pending.TakeAsync(queue, queue == KeyQueue.Large ? LargeKeysPerRound : OrdinaryKeysPerRound, stop);
            var started = time.GetTimestamp();
            await applier.ApplyAsync(keys);
            if (queue == KeyQueue.Large)
            {
                // A large collection that keeps changing would load both sides all the time. So pause for as long as the round took,
                // unless the operator is waiting for the verdict.
                await Task.Delay(time.GetElapsedTime(started), time, hurry.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private static async Task<List<SourceKey>> FindLargeAsync(RedisLink master, List<SourceKey> keys)
    {
        // Unless TTLs were found in it, a hash is a collection only if it is too large for one value.
        var collections = keys.Where(static key => key.IsCollection)
            .ToLookup(static key => key is { Type: RecordType.Hash, FieldTtls: not FieldTtls.Found });
        var lengths = await KeyReader.LengthsAsync(master, collections[false]);
        return [.. collections[true], .. lengths.Where(static pair => pair.Value > MaxOrdinaryElements).Select(static pair => pair.Key)];
    }

    private async Task ApplyAsync(List<byte[]> keys)
    {
        _toDelete.Clear();
        _large.Clear();
        var storedBefore = _writer.Stored;
        await _writer.WriteAsync(ReadAsync(keys), DeletesRefused);
        var deleted = await _writer.DeleteAsync(_toDelete);
        _session.Progress.Count(_writer.Stored - storedBefore, deleted);
        foreach (var key in keys)
        {
            if (_large.Contains(Encoding.Latin1.GetString(key)))
            {
                _session.Pending.Return(key, KeyQueue.Large);
            }
            else
            {
                _session.Pending.Complete(key);
            }
        }
    }

    private async IAsyncEnumerable<KeyGroup> ReadAsync(List<byte[]> keys)
    {
        // The databases are listed after the keys were taken, so the list includes a database that one of these changes has filled.
        foreach (var database in await _session.Progress.Databases.RefreshAsync(_source))
        {
            keys.ForEach(key => _session.Notes.Forget(database, key, _source.RecordKeyOf(database, key)));
            foreach (var ofMaster in keys.GroupBy(key => _source.OwnerOf(database, key)))
            {
                await foreach (var group in ReadAsync(ofMaster.Key, ofMaster))
                {
                    yield return new KeyGroup(ofMaster.Key, group);
                }
            }
        }
    }

    private async IAsyncEnumerable<List<SourceKey>> ReadAsync(RedisLink master, IEnumerable<byte[]> keys)
    {
        var byValidity = keys.ToLookup(key => _reader.KeyRefusal(master, key) is null);
        await NoteInvalidKeysAsync(master, [.. byValidity[false]]);
        byte[][] valid = [.. byValidity[true]];
        var obsolete = valid.Select(Encoding.Latin1.GetString).ToHashSet(StringComparer.Ordinal);
        await foreach (var group in _reader.ReadAsync(master, valid))
        {
            obsolete.ExceptWith(group.Where(static key => key.Refusal is null).Select(static key => Encoding.Latin1.GetString(key.Key)));
            var large = _queue == KeyQueue.Ordinary ? await FindLargeAsync(master, group) : [];
            _large.UnionWith(large.Select(static key => Encoding.Latin1.GetString(key.Key)));
            var toStore = group.Except(large).ToList();
            await NoteAsync(master, toStore);
            yield return toStore;
        }

        foreach (var key in obsolete)
        {
            _toDelete.Enqueue(_source.RecordKeyOf(master.Database, Encoding.Latin1.GetBytes(key)));
        }
    }

    // Flotilla can't have a record with such a key, so there is nothing to store or to delete.
    private async Task NoteInvalidKeysAsync(RedisLink master, List<byte[]> keys)
    {
        foreach (var (key, expiry) in keys.Zip(await KeyReader.ExpiriesAsync(master, keys)))
        {
            if (expiry != KeyReader.Absent)
            {
                var recordKey = _source.RecordKeyOf(master.Database, key);
                _session.Notes.AddLoss(master.Database, recordKey, _reader.KeyRefusal(master, key)!, isAbsent: true);
            }
        }
    }

    private async Task NoteAsync(RedisLink master, List<SourceKey> keys)
    {
        _session.Notes.AddRead(master.Database, keys);
        foreach (var (loss, key) in await Losses.FindAsync(master, keys, _session.Retries.Stop))
        {
            _session.Notes.AddLoss(master.Database, _source.RecordKeyOf(master.Database, key.Key), loss, isAbsent: key.Refusal is not null);
        }
    }

    private bool DeletesRefused(byte[] recordKey, CallError error)
    {
        var prefix = recordKey[..RedisDatabase.PrefixLength(recordKey)];
        var database = _source.Databases.Find(number => _source.PrefixOf(number).Span.SequenceEqual(prefix));
        _session.Notes.AddRefusal(database, recordKey, error);
        _toDelete.Enqueue(recordKey);
        return KeyNotes.IsAboutOneKey(error);
    }
}
