namespace Flotilla.Scripts;

/// <summary>
/// Enforces the time and memory limits of one run of a Lua script.
/// <para>A script shares its thread with other work, so it runs in <em>turns</em>: time slices of about 2 ms, between which it pauses.
/// Reading the clock is too slow for every instruction. So work is counted in <em>steps</em>, of about one instruction each, and the limits
/// are checked after a number of steps.</para>
/// </summary>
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
    private const double LongestStallMs = 10;
    private const int ForgivenStalls = 3;
    private const int CharactersPerStep = 16;
    private const int CharactersPerTick = 2 << 20;
    private const int MaxMetatablesPerLookup = 100;
    private const int SmallBytes = 1 << 20;

    private long _uncheckedSteps; // Counted since the last check.
    private double _checkedMs; // The clock at the last check.
    private double _workedMs; // The time of earlier turns, without their waits.
    private double _turnMs;
    private long _turnSteps;
    private double _turnStartMs;
    private (TimeSpan Running, TimeSpan Collecting) _threadTimeAtStart;
    private int _stalls;
    private long _heldBytes; // as last reported to the engine; 0 for a small script

    /// <summary>The script's allocations up to the last <see cref="IgnoreMemory"/>.</summary>
    private long _bytesBeforeMark;

    /// <summary>
    /// The thread's allocation counter at the last <see cref="CountMemory"/>. What it has grown by since is the script's.
    /// </summary>
    private long _allocatedAtMark;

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

    public long Bytes => _bytesBeforeMark + GC.GetAllocatedBytesForCurrentThread() - _allocatedAtMark;

    /// <summary>The part of the script's memory that it may use regardless of what other scripts use.</summary>
    public long UnsharedBytes => Math.Min(_bytesBeforeMark, SmallBytes);

    /// <summary>The script must pause where it next can.</summary>
    public bool MustPause => _isTurnOver || Exceeded is not null;

    private int MaxInterval => _heldBytes == 0 ? 200 : 32;

    private int StepsPerCheck => _heldBytes == 0 ? 4096 : 128;

    public void BeginTurn()
    {
        _turnMs = 0;
        _turnSteps = 0;
        _isTurnOver = false;
        _checkedMs = engine.ClockMs();
        _turnStartMs = _checkedMs;
        _threadTimeAtStart = engine.ThreadTime?.Invoke() ?? default;
        CountMemory();
        SetInterval();
    }

    public void EndTurn()
    {
        ReadClock();
        UsedMs += _turnMs;
        _workedMs += WorkedInTurnMs();
        IgnoreMemory();
    }

    /// <summary>What the thread allocates until <see cref="CountMemory"/> is not the script's.</summary>
    public void IgnoreMemory() => _bytesBeforeMark = Bytes;

    public void CountMemory() => _allocatedAtMark = GC.GetAllocatedBytesForCurrentThread();

    /// <summary>Counts steps, and checks the limits without throwing.</summary>
    public void Tick(long steps)
    {
        _uncheckedSteps += steps;
        Check(0);
    }

    /// <summary>Counts the steps of a library function. Throws if a check is due and finds a limit exceeded.</summary>
    public void Spend(long steps)
    {
        _uncheckedSteps += steps;
        if (_uncheckedSteps >= StepsPerCheck)
        {
            CheckOrThrow(0);
        }
    }

    /// <summary>Charges the steps for copying, comparing or hashing this many characters.</summary>
    public void SpendText(long length) => Spend(1 + (length / CharactersPerStep));

    /// <summary>Call it before an allocation. Counts it as steps, so that a large one is checked against the memory limit first.</summary>
    public void Reserve(long bytes)
    {
        _uncheckedSteps += bytes / (sizeof(char) * CharactersPerStep);
        if (_uncheckedSteps >= StepsPerCheck)
        {
            CheckOrThrow(bytes);
        }
    }

    /// <summary>Call it before a string is made.</summary>
    public void ReserveText(long length)
    {
        if (length > _longestText)
        {
            if (length > MaxTextLength)
            {
                throw Exceed($"a string or reply would have more than {MaxTextLength} bytes");
            }

            _longestText = length;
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

    /// <summary>Adds the time since the last check to the turn, clamped to what the steps since then can plausibly have taken.</summary>
    private void ReadClock()
    {
        var nowMs = engine.ClockMs();
        var elapsedMs = nowMs - _checkedMs;
        var leastPlausibleMs = _uncheckedSteps * ShortestStepMs;
        var mostPlausibleMs = LongestStallMs + (_uncheckedSteps * LongestStepMs);
        var countedMs = Math.Clamp(elapsedMs, leastPlausibleMs, mostPlausibleMs);
        if (elapsedMs > countedMs)
        {
            // The process has probably stalled. If that happens repeatedly, the script itself is slow, and all the time counts.
            _stalls++;
            if (_stalls > ForgivenStalls)
            {
                countedMs = elapsedMs;
            }
        }

        _turnSteps += _uncheckedSteps;
        _uncheckedSteps = 0;
        _checkedMs = nowMs;
        _turnMs += countedMs;
    }

    /// <summary>
    /// The time of this turn without waits for a CPU or for the garbage collector. The thread's CPU time costs a system call, so it is read
    /// only in a long turn. CPU time includes the collections that this thread has run, so the elapsed time without collections is a second
    /// upper bound.
    /// </summary>
    private double WorkedInTurnMs()
    {
        if (_turnMs <= TurnMs || engine.ThreadTime?.Invoke() is not var (running, collecting))
        {
            return _turnMs;
        }

        var cpuMs = (running - _threadTimeAtStart.Running).TotalMilliseconds;
        var elapsedWithoutGcMs = _checkedMs - _turnStartMs - (collecting - _threadTimeAtStart.Collecting).TotalMilliseconds;
        var workedMs = Math.Min(cpuMs, elapsedWithoutGcMs);
        return Math.Min(_turnMs, Math.Max(workedMs, _turnSteps * ShortestStepMs));
    }

    private void CheckOrThrow(long bytes)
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
        var bytes = Bytes + host.HeldBytes + moreBytes;
        var turnMs = WorkedInTurnMs();
        var hasGrown = bytes > _heldBytes + SmallBytes;
        Exceeded ??= FindExceededLimit(bytes, hasGrown, turnMs);
        if (hasGrown)
        {
            _heldBytes = bytes;
        }

        _isTurnOver = _turnMs > TurnMs;
        if (MustPause || hasGrown)
        {
            SetInterval();
        }
    }

    /// <summary>Describes the first limit that is exceeded; null if there is none. Also reports grown memory to the engine.</summary>
    private string? FindExceededLimit(long bytes, bool hasGrown, double turnMs)
    {
        // LimitRefusals looks for "memory" or "ran longer" in these texts: keep it (PinnedPhraseTests).
        if (bytes > engine.MemoryBytes)
        {
            return $"it allocated more than {engine.MemoryBytes >> 20} MiB of memory";
        }

        if (hasGrown && !engine.TryHold(Holder, bytes, _checkedMs))
        {
            return "it needs memory that other scripts are using; try again";
        }

        if (_workedMs + turnMs > engine.TimeLimitMs)
        {
            return $"it ran longer than the time limit of {engine.TimeLimitMs} ms (--script-timeout)";
        }

        return turnMs > LongestTurnMs && _isTurnOver
            ? $"one call of a library function ran longer than its limit of {LongestTurnMs} ms"
            : null;
    }

    /// <summary>Sets how many instructions the virtual machine runs between two calls of <see cref="Tick"/>.</summary>
    private void SetInterval()
    {
        if (MustPause)
        {
            sandbox.Interval = 1;
            return;
        }

        // In the worst case, one instruction hashes the longest string once for each metatable in a chain.
        var hashesPerInstruction = _hasMetatables ? MaxMetatablesPerLookup : 1;
        sandbox.Interval = (int)Math.Clamp(CharactersPerTick / _longestText / hashesPerInstruction, 1, MaxInterval);
    }
}
