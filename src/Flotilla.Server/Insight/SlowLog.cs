using Flotilla.Contracts.Http;

namespace Flotilla.Server.Insight;

/// <summary>
/// The most recent slow requests of a process. For each command or script, only the slowest few requests of each second are kept. Otherwise
/// the requests queued behind a slow one would push it out of the log, and an overloaded node would spend its time on logging. Thread-safe.
/// </summary>
internal sealed class SlowLog
{
    /// <summary>The highest <see cref="MaxLength"/>.</summary>
    public const int Longest = 4096;

    private const int MaxPerSecondOfScript = 3;

    // A limit across scripts is needed too, because a program that embeds values in its scripts sends a different script each time.
    private const int MaxPerSecondOfCommand = 16;

    private readonly Lock _gate = new();
    private readonly LinkedList<Entry> _entries = []; // The newest is the first.
    private long _nextId;

    /// <summary>The duration in microseconds from which a request is slow. As in Redis, 0 logs every request, and -1 none.</summary>
    public long ThresholdMicros { get; set; } = (long)Node.NodeOptions.UsualSlowRequest.TotalMicroseconds;

    /// <summary>How many entries are kept.</summary>
    public int MaxLength
    {
        get;
        set
        {
            lock (_gate)
            {
                field = value;
                Trim();
            }
        }
    } = 512;

    private static long CurrentSecond => Machine.Current.NowMs / 1000;

    /// <summary>Whether a request that took so long is slow. As an unsigned number, the threshold -1 is larger than any duration.</summary>
    public bool IsSlow(long micros) => (ulong)micros >= (ulong)ThresholdMicros;

    /// <summary>Whether a slow request would be kept. Call this before building the request's description.</summary>
    public bool Wants(string command, string? script, long micros)
    {
        lock (_gate)
        {
            return EntryToReplace(command, script) is not { } replaced || replaced.Value.Request.Micros < micros;
        }
    }

    /// <summary>Adds a request for which <c>Wants</c> returned true, with its first key, if it has one.</summary>
    public void Add(SlowRequest request, ReadOnlySpan<byte> key)
    {
        var shownKey = Shown.Cut(key);
        var timeMs = Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();
        lock (_gate)
        {
            if (EntryToReplace(request.Command, request.Script) is { } replaced)
            {
                _entries.Remove(replaced);
            }

            _entries.AddFirst(new Entry(request with { Id = _nextId++, TimeMs = timeMs }, shownKey, CurrentSecond));
            Trim();
        }
    }

    /// <summary>The entries that a caller may see, the newest first.</summary>
    public IEnumerable<Entry> Read(VisiblePrefixes visible)
    {
        lock (_gate)
        {
            return _entries.ToArray()
                .Where(entry => visible.Shows(entry.Request.Client) && visible.Counts(entry.Key, entry.Request.Client));
        }
    }

    /// <summary>Removes all entries.</summary>
    public void Clear()
    {
        lock (_gate)
        {
            _entries.Clear();
        }
    }

    // The entry that a new one of this kind would replace; null if the limits for this second are not reached yet.
    private LinkedListNode<Entry>? EntryToReplace(string command, string? script) =>
        FastestOf(MaxPerSecondOfScript, command, script, anyScript: false)
        ?? FastestOf(MaxPerSecondOfCommand, command, script, anyScript: true);

    // The fastest matching entry of this second; null while there are fewer than `maxPerSecond` of them.
    private LinkedListNode<Entry>? FastestOf(int maxPerSecond, string command, string? script, bool anyScript)
    {
        // A threshold of 0 asks for every request, so no entry is replaced.
        if (ThresholdMicros == 0)
        {
            return null;
        }

        LinkedListNode<Entry>? fastest = null;
        var count = 0;
        var second = CurrentSecond;

        // The entries of this second are at the head of the list.
        for (var node = _entries.First; node?.Value.Second == second; node = node.Next)
        {
            var request = node.Value.Request;
            if (request.Command == command && (anyScript || request.Script == script))
            {
                if (fastest is null || request.Micros <= fastest.Value.Request.Micros)
                {
                    fastest = node;
                }

                count++;
            }
        }

        return count < maxPerSecond ? null : fastest;
    }

    private void Trim()
    {
        while (_entries.Count > MaxLength)
        {
            _entries.RemoveLast();
        }
    }

    /// <summary>A request, its key, and the second of the process in which it ended.</summary>
    internal sealed record Entry(SlowRequest Request, byte[] Key, long Second);
}
