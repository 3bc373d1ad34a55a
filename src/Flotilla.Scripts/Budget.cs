namespace Flotilla.Scripts;

/// <summary>The time and memory limits of one script run.</summary>
/// <remarks>
/// <list type="number">
/// <item>The virtual machine calls <see cref="Tick"/> every few instructions. An instruction may read a whole string, so the longer the
/// longest string is, the fewer instructions lie between two calls.</item>
/// <item>Every loop of a library calls <see cref="Spend"/>. Such a loop cannot pause, so a turn has a limit of its own.</item>
/// <item>Whatever may allocate much calls <see cref="Reserve"/> first. Garbage counts too.</item>
/// <item>One step may scan all empty slots of a table. So the limits of a script with much memory are checked more often.</item>
/// <item>The time between two checks is taken from the clock, but clamped to bounds that follow from the steps. So a script is stopped even
/// if the clock does not advance, and survives a few stalls of the process.</item>
/// <item>A turn ends by the clock. But time spent waiting for a CPU or for the garbage collector counts towards no limit.</item>
/// </list>
/// </remarks>
internal sealed class Budget(ScriptEngine engine, Sandbox sandbox, IScriptHost host)
{
    public const int MaxTextLength = 8 << 20;

    /// <summary>The steps for making or visiting one value. A step is about one instruction.</summary>
    public const int ValueSteps = 32;

    private const double TurnMs = 2;
    private const double LongestTurnMs = 100;
    private const double ShortestStepMs = 2e-6;
    private const double LongestStepMs = 200e-6;
    private const double LongestHoldUpMs = 10;
    private const int ForgivenHoldUps = 3;
    private const int CharactersPerStep = 16;
    private const int CharactersPerTick = 2 << 20;
    private const int MaxMetatablesPerLookup = 100;
    private const int SmallBytes = 1 << 20;

    private long _steps; // since the last check
    private double _checkedMs;
    private double _workedMs; // in earlier turns
    private double _turnMs;
    private long _turnSteps;
    private double _beganMs;
    private (TimeSpan Running, TimeSpan Collecting) _began;
    private int _holdUps;
    private long _heldBytes; // as last reported to the engine; 0 for a small script
    private long _bytes; // before the mark
    private long _mark;
    private long _longestText = 1;
    private bool _hasMetatables;
    private bool _isTurnOver;

    public static Budget Current => ScriptRun.Current.Budget;

    /// <summary>Identifies the run to the engine, which must not keep the run's memory alive.</summary>
    public object Holder { get; } = new();

    /// <summary>The time of the turns that have ended, with their waits.</summary>
    public double UsedMs { get; private set; }

    /// <summary>Why the script must stop; null if it may go on.</summary>
    public string? Exceeded { get; private set; }

    public long Bytes => _bytes + GC.GetAllocatedBytesForCurrentThread() - _mark;

    public long UnsharedBytes => Math.Min(_bytes, SmallBytes);

    /// <summary>The script must pause where it next can.</summary>
    public bool MustPause => _isTurnOver || Exceeded is not null;

    private int MaxInterval => _heldBytes == 0 ? 200 : 32;

    private int StepsPerCheck => _heldBytes == 0 ? 4096 : 128;

    public void BeginTurn()
    {
        (_turnMs, _isTurnOver, _checkedMs) = (0, false, engine.ClockMs());
        (_turnSteps, _beganMs, _began) = (0, _checkedMs, engine.ThreadTime?.Invoke() ?? default);
        CountMemory();
        SetInterval();
    }

    public void EndTurn()
    {
        ReadClock();
        (UsedMs, _workedMs) = (UsedMs + _turnMs, _workedMs + WorkedInTurnMs());
        IgnoreMemory();
    }

    /// <summary>What the thread allocates until <see cref="CountMemory"/> is not the script's.</summary>
    public void IgnoreMemory() => _bytes = Bytes;

    public void CountMemory() => _mark = GC.GetAllocatedBytesForCurrentThread();

    /// <summary>Counts steps, and checks the limits without throwing.</summary>
    public void Tick(long steps)
    {
        _steps += steps;
        Check(0);
    }

    public void Spend(long steps)
    {
        if ((_steps += steps) >= StepsPerCheck)
        {
            Demand(0);
        }
    }

    /// <summary>Charges the steps for copying, comparing or hashing this many characters.</summary>
    public void SpendText(long length) => Spend(1 + (length / CharactersPerStep));

    public void Reserve(long bytes)
    {
        if ((_steps += bytes / (sizeof(char) * CharactersPerStep)) >= StepsPerCheck)
        {
            Demand(bytes);
        }
    }

    /// <summary>Call it before a string is made.</summary>
    public void ReserveText(long length)
    {
        if (length > _longestText)
        {
            _longestText = length <= MaxTextLength ? length : throw Exceed($"a string or reply would have more than {MaxTextLength} bytes");
            SetInterval();
        }

        Reserve(sizeof(char) * (length + CharactersPerStep));
    }

    public void NoteMetatable()
    {
        _hasMetatables = true;
        SetInterval();
    }

    /// <summary>Stops the script. Throw the result to leave a library.</summary>
    public ScriptError Exceed(string limit)
    {
        Exceeded ??= limit;
        SetInterval();
        return new ScriptError(Exceeded, 0);
    }

    private void ReadClock()
    {
        var nowMs = engine.ClockMs();
        var countedMs = Math.Clamp(nowMs - _checkedMs, _steps * ShortestStepMs, LongestHoldUpMs + (_steps * LongestStepMs));
        countedMs = nowMs - _checkedMs > countedMs && ++_holdUps > ForgivenHoldUps ? nowMs - _checkedMs : countedMs;
        (_steps, _turnSteps, _checkedMs, _turnMs) = (0, _turnSteps + _steps, nowMs, _turnMs + countedMs);
    }

    // The thread's time costs a system call, so it is read only in a long turn. It includes the collections that this thread has run.
    private double WorkedInTurnMs()
    {
        if (_turnMs <= TurnMs || engine.ThreadTime?.Invoke() is not var (running, collecting))
        {
            return _turnMs;
        }

        var workedMs = Math.Min(
            (running - _began.Running).TotalMilliseconds, _checkedMs - _beganMs - (collecting - _began.Collecting).TotalMilliseconds);
        return Math.Min(_turnMs, Math.Max(workedMs, _turnSteps * ShortestStepMs));
    }

    private void Demand(long bytes)
    {
        Check(bytes);
        if (Exceeded is { } limit)
        {
            throw Exceed(limit);
        }
    }

    private void Check(long moreBytes)
    {
        ReadClock();
        var (bytes, turnMs) = (Bytes + host.HeldBytes + moreBytes, WorkedInTurnMs());
        var hasGrown = bytes > _heldBytes + SmallBytes;

        // Release 1.9.0 looks for "memory" or "ran longer" in these texts: keep it (PinnedPhraseTests).
        Exceeded ??= bytes > engine.MemoryBytes ? $"it allocated more than {engine.MemoryBytes >> 20} MiB of memory"
            : hasGrown && !engine.TryHold(Holder, bytes, _checkedMs) ? "it needs memory that other scripts are using; try again"
            : _workedMs + turnMs > engine.TimeLimitMs ? $"it ran longer than the time limit of {engine.TimeLimitMs} ms (--script-timeout)"
            : turnMs > LongestTurnMs && _isTurnOver ? $"one call of a library function ran longer than its limit of {LongestTurnMs} ms"
            : null;
        (_heldBytes, _isTurnOver) = (hasGrown ? bytes : _heldBytes, _turnMs > TurnMs);
        if (MustPause || hasGrown)
        {
            SetInterval();
        }
    }

    private void SetInterval() => sandbox.Interval = MustPause ? 1
        : (int)Math.Clamp(CharactersPerTick / _longestText / (_hasMetatables ? MaxMetatablesPerLookup : 1), 1, MaxInterval);
}
