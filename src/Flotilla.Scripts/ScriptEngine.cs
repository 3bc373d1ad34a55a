namespace Flotilla.Scripts;

/// <summary>What the scripts of one process share: limits, memory, and compiled code (docs/internals/scripts.md). Thread-safe.</summary>
public sealed class ScriptEngine
{
    /// <summary>The default of <see cref="TimeLimitMs"/>.</summary>
    public const int DefaultTimeLimitMs = 5000;

    /// <summary>The default of <see cref="MemoryBytes"/>.</summary>
    public const long DefaultMemoryBytes = 256 << 20;

    private const int GenerationBytes = 4 << 20;
    private const int BytesPerScript = 512;

    /// <summary>A script that has not run for this long is assumed to have been dropped with its replica.</summary>
    private const int AbandonedMs = 30_000;

    private readonly Lock _lock = new();
    private readonly Stack<Sandbox> _idle = new();
    private readonly Dictionary<object, (long Bytes, double AtMs)> _largeScripts = [];

    /// <summary>
    /// The cache of compiled scripts has two generations. When the recent one is full, it replaces the older one. A script that is found in
    /// the older generation moves back to the recent one.
    /// </summary>
    private Dictionary<string, Script> _recent = new(StringComparer.Ordinal);

    private Dictionary<string, Script> _older = new(StringComparer.Ordinal);
    private int _recentBytes;

    /// <summary>How long a script may run, without its pauses.</summary>
    public int TimeLimitMs { get; init; } = DefaultTimeLimitMs;

    /// <summary>How much a script may allocate. Large ones that run at the same time share this.</summary>
    public long MemoryBytes { get; init; } = DefaultMemoryBytes;

    /// <summary>A monotonic clock. If it does not advance, as in a simulation, a script's time is measured by its steps alone.</summary>
    public Func<double> ClockMs { get; init; } = static () => 0;

    /// <summary>The CPU time of the calling thread, and the pauses for garbage collection; null if only the clock counts.</summary>
    public Func<(TimeSpan Running, TimeSpan Collecting)>? ThreadTime { get; init; }

    /// <summary>Gets the level, from 0 to 3, and the text of <c>redis.log</c>.</summary>
    public Action<int, string>? Log { get; init; }

    /// <summary>By <see cref="ClockMs"/>: after a long turn, no replica of the process begins another before this time.</summary>
    public double RestsUntilMs { get; set; }

    /// <summary>Finds a recently used script by its SHA-1; null if it is not cached.</summary>
    public Script? Find(string sha)
    {
        lock (_lock)
        {
            if (_recent.TryGetValue(sha, out var script))
            {
                return script;
            }

            var wasInOlder = _older.Remove(sha, out script);
            return wasInOlder ? AddToRecent(script!) : null;
        }
    }

    /// <summary>Whether <see cref="Find"/> would succeed. This does not count as a use of the script.</summary>
    public bool Has(string sha)
    {
        lock (_lock)
        {
            return _recent.ContainsKey(sha) || _older.ContainsKey(sha);
        }
    }

    /// <summary>Finds or compiles a script, or returns null and the error for the client.</summary>
    public Script? Compile(ReadOnlySpan<byte> text, out string error)
    {
        error = "";
        if (Find(Script.ShaOf(text)) is { } cached)
        {
            return cached;
        }

        return Script.Compile(text, out error) is { } compiled ? AddToRecent(compiled) : null;
    }

    internal Sandbox Rent()
    {
        lock (_lock)
        {
            return _idle.TryPop(out var sandbox) ? sandbox : new Sandbox();
        }
    }

    /// <summary>A script has ended. Its sandbox is null unless another script may use it.</summary>
    internal void Return(object holder, Sandbox? sandbox)
    {
        lock (_lock)
        {
            _largeScripts.Remove(holder);
            if (sandbox is not null)
            {
                _idle.Push(sandbox);
            }
        }
    }

    /// <summary>Records the memory of a running script that uses much of it. False if all such scripts together exceed the limit.</summary>
    internal bool TryHold(object holder, long bytes, double nowMs)
    {
        lock (_lock)
        {
            _largeScripts[holder] = (bytes, nowMs);
            var sum = 0L;
            foreach (var (other, held) in _largeScripts)
            {
                if (nowMs - held.AtMs > AbandonedMs)
                {
                    _largeScripts.Remove(other);
                }
                else
                {
                    sum += held.Bytes;
                }
            }

            return sum <= MemoryBytes;
        }
    }

    private Script AddToRecent(Script script)
    {
        lock (_lock)
        {
            if (_recentBytes > GenerationBytes)
            {
                _older = _recent;
                _recent = new(StringComparer.Ordinal);
                _recentBytes = 0;
            }

            var textBytes = 3 * script.Text.Length; // The text itself, and at most as many UTF-16 characters in string constants.
            _recentBytes += BytesPerScript + textBytes + Compiling.Compiler.SizeOf(script.Code);
            _recent[script.Sha] = script;
            return script;
        }
    }
}
