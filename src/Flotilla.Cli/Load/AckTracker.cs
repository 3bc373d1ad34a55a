namespace Flotilla.Cli.Load;

/// <summary>A position in the input. Everything before it is done.</summary>
/// <param name="Line">The last line that is done.</param>
/// <param name="Records">Records stored up to there.</param>
/// <param name="Digest">Checksum of all records up to there.</param>
internal readonly record struct LoadPosition(long Line, long Records, uint Digest);

/// <summary>
/// Tracks the position in the input before which all records are acknowledged, so that an interrupted <c>flotilla load</c> can resume
/// there. Records are sent in order, but may be acknowledged in any order. Thread-safe.
/// </summary>
internal sealed class AckTracker
{
    private readonly Lock _gate = new();
    private readonly Queue<Slot> _underWay = new();
    private LoadPosition _done;
    private long _acknowledged;

    /// <summary>Resumes at the position where an earlier load stopped.</summary>
    public AckTracker(LoadPosition begin) => _done = begin;

    /// <summary>The position before which everything is acknowledged.</summary>
    public LoadPosition Done
    {
        get
        {
            lock (_gate)
            {
                return _done;
            }
        }
    }

    /// <summary>Records acknowledged in this run, at any position.</summary>
    public long Acknowledged => Interlocked.Read(ref _acknowledged);

    /// <summary>Adds a line before it is sent or skipped. Pass the result to <see cref="Complete"/>.</summary>
    public Slot Begin(long line, uint digest)
    {
        var slot = new Slot(line, digest);
        lock (_gate)
        {
            _underWay.Enqueue(slot);
        }

        return slot;
    }

    /// <summary>Marks the line as done: <paramref name="stored"/>, or skipped.</summary>
    public void Complete(Slot slot, bool stored)
    {
        if (stored)
        {
            Interlocked.Increment(ref _acknowledged);
        }

        lock (_gate)
        {
            slot.IsDone = true;
            slot.IsStored = stored;

            // Advance the position over the finished lines at the head of the queue, up to the oldest line that is still in flight.
            while (_underWay.TryPeek(out var oldest) && oldest.IsDone)
            {
                _ = _underWay.Dequeue();
                _done = new LoadPosition(oldest.Line, _done.Records + (oldest.IsStored ? 1 : 0), oldest.Digest);
            }
        }
    }

    /// <summary>An entry in the queue of lines that are in flight. It has nothing to do with the hash slots of keys.</summary>
    internal sealed class Slot(long line, uint digest)
    {
        /// <summary>The line's number.</summary>
        public long Line { get; } = line;

        /// <summary>Checksum of all records up to this line.</summary>
        public uint Digest { get; } = digest;

        /// <summary>Whether the line has been stored or skipped.</summary>
        public bool IsDone { get; set; }

        /// <summary>Whether the cluster has stored the line's record.</summary>
        public bool IsStored { get; set; }
    }
}
