namespace Flotilla.Registers;

/// <summary>
/// The state that the components of one <see cref="RegisterReplica"/> share: the current time, counters, and the effects (disk writes,
/// messages and answers) that they have collected for the host.
/// <para>All records of one batch of inputs go to the disk in one numbered write, a <i>persist</i>. Replies and actions that depend on a
/// record wait until the host reports that its persist is durable.</para>
/// </summary>
internal sealed class RegisterContext(RegisterOptions options, ulong boot, EpochMilestones milestones)
{
    private readonly SortedDictionary<(ulong After, ulong Order), Action> _waiting = []; // Actions that wait for a persist, in order.
    private readonly Queue<Action> _ready = new(); // Actions that may run now.
    private readonly List<Action> _fetching = []; // Actions that wait for records to be read from the disk.
    private List<RegisterRecord> _records = [];
    private List<RegisterEffect> _effects = [];
    private ulong _lastPersist;
    private ulong _lastDurable;
    private ulong _lastQuestion;
    private ulong _order;

    public RegisterOptions Options => options;

    public ulong Boot => boot;

    public Clocks Now { get; set; }

    /// <summary>The milestones, including those that are being written to the disk.</summary>
    public EpochMilestones Milestones { get; private set; } = milestones;

    /// <summary>The persist that will contain the next record.</summary>
    public ulong NextPersist => _lastPersist + 1;

    /// <summary>The last persist that was passed to the host.</summary>
    public PersistNumber LastPersist => new(_lastPersist);

    public QuestionId NextQuestion() => new(boot, ++_lastQuestion);

    public bool IsDurable(ulong number) => number <= _lastDurable;

    /// <summary>Adds a record to the next persist, and returns the number of that persist.</summary>
    public ulong Record(RegisterRecord record)
    {
        _records.Add(record);
        if (record is RegisterRecord.Milestone milestone)
        {
            Milestones = Milestones.With(milestone);
        }

        return NextPersist;
    }

    /// <summary>Sends a message once the persist <paramref name="after"/> is durable; at once if it is 0.</summary>
    public void Send(Voter to, RegisterMessage message, ulong after = 0) =>
        _effects.Add(new RegisterEffect.Send(to, message, new PersistNumber(IsDurable(after) ? 0 : after)));

    public void Answer(CallId call, RegisterAnswer answer) => _effects.Add(new RegisterEffect.Answered(call, answer));

    public void Emit(RegisterEffect effect) => _effects.Add(effect);

    /// <summary>Runs an action once a persist is durable, but never before the caller has returned.</summary>
    public void When(ulong persist, Action then)
    {
        if (IsDurable(persist))
        {
            _ready.Enqueue(then);
        }
        else
        {
            _waiting.Add((persist, ++_order), then);
        }
    }

    /// <summary>
    /// Runs an action when more records of the shard's state have been read from the disk. If too many actions wait already, this one is
    /// dropped, so the caller must also retry on a timer.
    /// </summary>
    public void WhenFetched(Action then)
    {
        if (_fetching.Count < options.MaxCalls)
        {
            _fetching.Add(then);
        }
    }

    public void Fetched()
    {
        _fetching.ForEach(_ready.Enqueue);
        _fetching.Clear();
    }

    /// <summary>All persists up to this one are durable, so the actions that waited for them become ready.</summary>
    public void Persisted(ulong number)
    {
        Invariant.Require(number <= _lastPersist, "the disk acknowledges only what it was given");
        _lastDurable = Math.Max(_lastDurable, number);
        while (_waiting.Count > 0)
        {
            var (key, then) = _waiting.First();
            if (key.After > _lastDurable)
            {
                break;
            }

            _ = _waiting.Remove(key);
            _ready.Enqueue(then);
        }
    }

    /// <summary>Runs all actions that are ready, and those that become ready meanwhile.</summary>
    public void DoReady()
    {
        while (_ready.TryDequeue(out var then))
        {
            then();
        }
    }

    /// <summary>Returns and clears the collected effects. The collected records come first, as one persist.</summary>
    public IReadOnlyList<RegisterEffect> Take()
    {
        if (_records.Count > 0)
        {
            _effects.Insert(0, new RegisterEffect.Persist(new PersistNumber(++_lastPersist), _records));
            _records = [];
        }

        if (_effects.Count == 0)
        {
            return [];
        }

        var taken = _effects;
        _effects = [];
        return taken;
    }
}
