using Flotilla.Raft;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Hands out the committed entries of one replica in order. They come from Raft's memory, or else from disk, for
/// example after a restart. One fetch from disk runs at a time.
/// </summary>
internal sealed class CommittedEntries(NodeId self)
{
    private const int FetchBytes = 4 << 20;
    private const double RetryMs = 50;

    private readonly Queue<Entry> _fromDisk = new();
    private readonly List<Entry> _fromMemory = [];
    private int _nextFromMemory; // The index in _fromMemory of the next entry to hand out.
    private bool _fetching;

    /// <summary>When to repeat a fetch that returned nothing; never if there is none to repeat.</summary>
    public Instant RetryAt { get; private set; } = Instant.Never;

    /// <summary>
    /// The committed entry at <paramref name="index"/>. False if it must come from disk: then the fetch is among the
    /// effects, or already running.
    /// </summary>
    public bool TryTake(Raft.Raft raft, LogIndex index, int maxBytes, Instant now, List<Effect> effects, out Entry entry)
    {
        while (_fromDisk.TryPeek(out entry) && entry.Index < index)
        {
            _fromDisk.Dequeue();
        }

        if (_fromDisk.TryPeek(out entry) && entry.Index == index)
        {
            _fromDisk.Dequeue();
            if (entry.Term != raft.Log.TermAt(index))
            {
                throw new InvalidOperationException($"The disk holds {entry}, but the log says {index}/{raft.Log.TermAt(index)}.");
            }

            return true;
        }

        // A committed entry is never replaced, so entries that were read ahead stay valid.
        if (_nextFromMemory == _fromMemory.Count)
        {
            _fromMemory.Clear();
            _nextFromMemory = 0;
            if (!raft.Log.TryRead(index, raft.CommitIndex, maxBytes, _fromMemory))
            {
                Fetch(raft, index, now, effects);
                return false;
            }
        }

        entry = _fromMemory[_nextFromMemory++];
        if (entry.Index != index)
        {
            throw new InvalidOperationException($"Entry {entry} was read where {index} was asked for.");
        }

        return true;
    }

    /// <summary>The entries after this one that are in memory, up to about so many bytes. Some may not be committed yet.</summary>
    public List<Entry> After(Raft.Raft raft, LogIndex index, int maxBytes)
    {
        var bytes = 0L;

        // First the entries that have come from the disk, as far as they fit. If bytes are left, continue in Raft's memory.
        var after = new List<Entry>();
        foreach (var entry in _fromDisk.SkipWhile(fetched => fetched.Index <= index))
        {
            bytes += entry.Cost;
            if (bytes > maxBytes)
            {
                break;
            }

            after.Add(entry);
        }

        var last = after.Count > 0 ? after[^1].Index : index;
        if (bytes < maxBytes && last < raft.Log.LastIndex)
        {
            _ = raft.Log.TryRead(last.Next, raft.Log.LastIndex, (int)(maxBytes - bytes), after);
        }

        return after;
    }

    /// <summary>Takes the entries of a completed fetch. There are none if the disk could not be read.</summary>
    public void Fetched(IReadOnlyList<Entry> entries, Instant now)
    {
        _fetching = false;
        RetryAt = entries.Count == 0 ? now.PlusMs(RetryMs) : Instant.Never;
        foreach (var entry in entries)
        {
            _fromDisk.Enqueue(entry);
        }
    }

    /// <summary>Drops the entries that were taken from Raft's memory but not handed out. Called after each round of applying.</summary>
    public void Forget()
    {
        _fromMemory.Clear();
        _nextFromMemory = 0;
    }

    private void Fetch(Raft.Raft raft, LogIndex index, Instant now, List<Effect> effects)
    {
        if (_fetching || (RetryAt != Instant.Never && now < RetryAt))
        {
            return;
        }

        _fetching = true;
        RetryAt = Instant.Never;
        // Fetch only entries that have left memory. An entry in memory may not be on disk yet, and the disk may still
        // hold an older entry at its index.
        effects.Add(new Effect.Fetch(self, index, LogIndex.Min(raft.CommitIndex, raft.Log.FirstInMemory.Previous), FetchBytes));
    }
}
