namespace Flotilla.Registers;

/// <summary>
/// What the roles of one replica share: the time, the numbering, and the collected effects. All records of one batch of inputs
/// form one persist. Replies that depend on them wait for its number.
/// </summary>
internal sealed class RegisterContext(RegisterOptions options, ulong boot, EpochMilestones milestones)
{
    private readonly SortedDictionary<(ulong After, ulong Order), Action> _waiting = [];
    private readonly Queue<Action> _ready = new();
    private readonly List<Action> _fetching = [];
    private List<RegisterRecord> _records = [];
    private List<RegisterEffect> _effects = [];
    private ulong _persists;
    private ulong _durable;
    private ulong _questions;
    private ulong _order;

    public RegisterOptions Options => options;

    public ulong Boot => boot;

    public Clocks Now { get; set; }

    /// <summary>The milestones, including those that are being written to the disk.</summary>
    public EpochMilestones Milestones { get; private set; } = milestones;

    /// <summary>The persist that will contain the next record.</summary>
    public ulong NextPersist => _persists + 1;

    /// <summary>The last persist that was passed to the host.</summary>
    public PersistNumber LastPersist => new(_persists);

    public QuestionId NextQuestion() => new(boot, ++_questions);

    public bool IsDurable(ulong number) => number <= _durable;

    public ulong Record(RegisterRecord record)
    {
        _records.Add(record);
        if (record is RegisterRecord.Milestone milestone)
        {
            Milestones = Milestones.With(milestone);
        }

        return NextPersist;
    }

    public void Send(Voter to, RegisterMessage message, ulong after = 0) =>
        _effects.Add(new RegisterEffect.Send(to, message, new PersistNumber(IsDurable(after) ? 0 : after)));

    public void Answer(CallId call, RegisterAnswer answer) => _effects.Add(new RegisterEffect.Answered(call, answer));

    public void Emit(RegisterEffect effect) => _effects.Add(effect);

    /// <summary>Runs an action once a persist is durable, but never before the caller has returned.</summary>
    public void When(ulong durable, Action then)
    {
        if (IsDurable(durable))
        {
            _ready.Enqueue(then);
        }
        else
        {
            _waiting.Add((durable, ++_order), then);
        }
    }

    /// <summary>
    /// Runs an action when more records of the state have come from the disk. It is dropped if too many wait, so a timer must repeat it.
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

    public void Persisted(ulong number)
    {
        Invariant.Require(number <= _persists, "the disk acknowledges only what it was given");
        _durable = Math.Max(_durable, number);
        while (_waiting.Count > 0 && _waiting.First() is var (key, then) && key.After <= _durable)
        {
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

    public IReadOnlyList<RegisterEffect> Take()
    {
        if (_records.Count > 0)
        {
            _effects.Insert(0, new RegisterEffect.Persist(new PersistNumber(++_persists), _records));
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
