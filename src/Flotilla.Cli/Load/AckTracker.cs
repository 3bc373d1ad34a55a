namespace Flotilla.Cli.Load;

/// <summary>A position in the input. Everything before it is done.</summary>
/// <param name="Line">The last line that is done.</param>
/// <param name="Records">Records stored up to there.</param>
/// <param name="Digest">Checksum of all records up to there.</param>
internal readonly record struct LoadPosition(long Line, long Records, uint Digest);

/// <summary>
/// Tracks the position before which all records are acknowledged. Records are sent in order, but may be acknowledged in any order.
/// Thread-safe.
/// </summary>
internal sealed class AckTracker
{
    private readonly Lock _gate = new();
    private readonly Queue<Slot> _underWay = new();
    private LoadPosition _done;
    private long _records;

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
    public long Acknowledged => Interlocked.Read(ref _records);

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
            Interlocked.Increment(ref _records);
        }

        lock (_gate)
        {
            slot.State = stored ? 2 : 1;
            while (_underWay.TryPeek(out var first) && first.State != 0)
            {
                _ = _underWay.Dequeue();
                _done = new LoadPosition(first.Line, _done.Records + (first.State == 2 ? 1 : 0), first.Digest);
            }
        }
    }

    /// <summary>One line that is not done yet.</summary>
    internal sealed class Slot(long line, uint digest)
    {
        /// <summary>The line's number.</summary>
        public long Line { get; } = line;

        /// <summary>Checksum of all records up to this line.</summary>
        public uint Digest { get; } = digest;

        /// <summary>0 under way, 1 skipped, 2 stored.</summary>
        public int State { get; set; }
    }
}
