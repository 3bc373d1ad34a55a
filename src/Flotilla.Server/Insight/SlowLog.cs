using Flotilla.Contracts.Http;

namespace Flotilla.Server.Insight;

/// <summary>
/// The last slow requests of a process. Of each command or script, a second keeps only the slowest few. Otherwise the requests that wait
/// behind a slow one would push it out, and an overloaded node would spend its time here. Thread-safe.
/// </summary>
internal sealed class SlowLog
{
    /// <summary>The highest <see cref="MaxLength"/>.</summary>
    public const int Longest = 4096;

    private const int OfKindPerSecond = 3;

    // A program that writes values into its scripts sends another one each time.
    private const int OfCommandPerSecond = 16;

    private readonly Lock _gate = new();
    private readonly LinkedList<Entry> _entries = []; // The newest is the first.
    private long _nextId;

    /// <summary>From so many microseconds on a request is slow. As in Redis, 0 logs every request, and -1 none.</summary>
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

    private static long Second => Machine.Current.NowMs / 1000;

    /// <summary>Whether a request that took so long is slow.</summary>
    public bool IsSlow(long micros) => (ulong)micros >= (ulong)ThresholdMicros;

    /// <summary>Whether a slow request would be kept. Ask before you describe it.</summary>
    public bool Wants(string command, string? script, long micros)
    {
        lock (_gate)
        {
            return RivalOf(command, script) is not { } rival || rival.Value.Request.Micros < micros;
        }
    }

    /// <summary>Adds a request that was wanted, with its first key or none.</summary>
    public void Add(SlowRequest request, ReadOnlySpan<byte> key)
    {
        var (cut, timeMs) = (Shown.Cut(key), Machine.Current.GetUtcNow().ToUnixTimeMilliseconds());
        lock (_gate)
        {
            if (RivalOf(request.Command, request.Script) is { } rival)
            {
                _entries.Remove(rival);
            }

            _entries.AddFirst(new Entry(request with { Id = _nextId++, TimeMs = timeMs }, cut, Second));
            Trim();
        }
    }

    /// <summary>The entries that a caller may see, the newest first.</summary>
    public IEnumerable<Entry> Read(VisiblePrefixes visible)
    {
        lock (_gate)
        {
            return _entries.ToArray().Where(
                entry => visible.Shows(entry.Request.Client) && visible.Counts(entry.Key, entry.Request.Client));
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

    // The entry that a new one of this kind would replace; null if there is room.
    private LinkedListNode<Entry>? RivalOf(string command, string? script) =>
        FastestOf(OfKindPerSecond, command, script, anyScript: false) ?? FastestOf(OfCommandPerSecond, command, script, anyScript: true);

    // Null while this second has fewer such entries.
    private LinkedListNode<Entry>? FastestOf(int most, string command, string? script, bool anyScript)
    {
        var (fastest, count, second) = ((LinkedListNode<Entry>?)null, 0, Second);
        for (var at = _entries.First; ThresholdMicros != 0 && at?.Value.Second == second; at = at.Next)
        {
            if (at.Value.Request is var request && request.Command == command && (anyScript || request.Script == script))
            {
                fastest = fastest?.Value.Request.Micros < request.Micros ? fastest : at;
                count++;
            }
        }

        return count < most ? null : fastest;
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
