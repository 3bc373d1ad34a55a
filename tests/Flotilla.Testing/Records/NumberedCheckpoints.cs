using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Storage.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Testing.Records;

/// <summary>
/// Checkpoints of two groups whose content follows from their number. Each changes a third of the records. So a check needs only the
/// disk, and finds a checkpoint that is there in part.
/// </summary>
public sealed class NumberedCheckpoints(IRecordDisk disk, int keys)
{
    private const int Stripes = 3;
    private static readonly GroupId[] Groups = [new(1), new(2)];

    private readonly RecordStores _stores = new(disk) { Slabs = new CheckedSlabs() };

    /// <summary>The number of the last checkpoint on the disk; 0 for none.</summary>
    public ulong Last => _stores.Recover(Groups[0], LogIndex.Zero)?.Index.Value ?? 0;

    /// <summary>Writes the next checkpoint. Every fifth one moves a group to a new store, as a received snapshot does.</summary>
    public void WriteNext()
    {
        var number = Last + 1;
        _stores.Commit(Array.ConvertAll(Groups, group =>
        {
            var old = number % 5 == group.Value ? null : _stores.StateOf(group);
            var store = After(number - 1, old is null ? _stores.Create() : new CachedStore(old.Store, _stores.Slabs));
            var before = new ReplicaCheckpoint(group, new LogIndex(number), new Term(1), store.TakeCheckpoint(), Head: null);
            _stores.Commit(old is null ? [before] : []);
            before.Changes.Committed();
            Change(store.Records, number);
            return before with { Changes = store.TakeCheckpoint(), Head = [.. Head(number)], Sections = Sections(number) };
        }));
    }

    /// <summary>Whether the disk has exactly its last checkpoint, both by key and in a scan.</summary>
    /// <exception cref="DamagedRecordsException">It is damaged, or older than the acknowledged checkpoint.</exception>
    public bool IsWhole(ulong acknowledged) => Array.TrueForAll(Groups, group =>
    {
        var state = _stores.Recover(group, new LogIndex(acknowledged))!;
        var expected = After(Last, new CachedStore(0, _stores.Slabs)).Records;
        var cache = new CachedStore(state.Store, _stores.Slabs, state.Sizes).Records;
        var found = cache.TakeCheckpoint().Over(_stores.RecordsOf(cache));
        var head = Head(Last).Concat(Sections(Last).SelectMany(static one => one.Parts, static (_, part) => part.ToArray()));
        return (state.Index.Value, found.Count, found.Bytes) == (Last, expected.Count, expected.Bytes)
            && _stores.HeadOf(state).SelectMany(static part => part).SequenceEqual(head.SelectMany(static part => part))
            && Enumerable.Range(0, keys).All(key => found.TryGet(Key(key), out _) == expected.TryGet(Key(key), out _))
            && RecordLines.Of(found)!.SequenceEqual(RecordLines.Of(expected)!, StringComparer.Ordinal);
    });

    private static byte[][] Head(ulong number) => [.. Enumerable.Repeat(BitConverter.GetBytes(number), 1 + (int)(number % 3))];

    // The first is new, and the others mostly stay.
    private static HeadSection[] Sections(ulong number) =>
    [
        .. Enumerable.Range((int)number, number % 7 == 0 ? 0 : 3).Reverse()
            .Select(static at => new HeadSection(new SectionId(Groups, at, at + 1), [.. Head((ulong)at)])),
    ];

    private static byte[] Key(int key) => BitConverter.GetBytes(key);

    private CachedStore After(ulong last, CachedStore store)
    {
        for (var number = Math.Max(last, Stripes) - Stripes + 1; number <= last; number++)
        {
            Change(store.Records, number);
        }

        return store;
    }

    private void Change(RecordCache records, ulong number)
    {
        var value = new byte[200];
        value.AsSpan().Fill((byte)number);
        for (var key = (int)(number % Stripes); key < keys; key += Stripes)
        {
            records.Put(Key(key), value, new Version(1, 0, number, (ulong)key), key);
            _ = (number + (ulong)key) % 7 == 0 && records.Remove(Key(key));
        }
    }
}
