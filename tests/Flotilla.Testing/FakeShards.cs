using System.Text;
using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Testing;

/// <summary>
/// Fake shards of a cluster: state machines that apply each command at once, behind a network whose faults the test chooses. Thread-safe.
/// </summary>
public sealed class FakeShards : IFakeReplicas
{
    private readonly Lock _gate = new();
    private readonly List<StateMachine> _machines = [];
    private readonly List<FakeRoute> _routes = [];
    private readonly List<(int Shard, Command Command)> _late = [];
    private readonly Queue<(Action<Outcome> Answer, Outcome Outcome)> _held = new();
    private long _stampMs = 1000;

    public FakeShards(int shards = 1)
    {
        for (var i = 0; i < shards; i++)
        {
            var slots = i == 0 ? Enumerable.Range(0, Slot.Count).Select(s => new Slot((ushort)s)).ToArray() : [];
            _machines.Add(new StateMachine(new BTree(), slots));
            _routes.Add(new FakeRoute(new ShardId(i + 1), new NodeId("n1")));
        }
    }

    /// <summary>The shard that the routing table names as the owner of every key, from 0.</summary>
    public int Owner { get; set; }

    /// <summary>Whether another node leads, so that a client without forwarding must ask there.</summary>
    public bool LedElsewhere { get; set; }

    public SessionTerms Sessions { get; set; } = SessionTerms.Default;

    public KeyTerms Keys { get; set; } = KeyTerms.Default;

    /// <summary>
    /// The outcomes of the next attempts of writes with keys: a <see cref="Fate"/>, a result code or a result. All further attempts are
    /// answered.
    /// </summary>
    public Queue<object> Plan { get; } = new();

    /// <summary>The outcomes of the next attempts to open a session.</summary>
    public Queue<object> OpeningPlan { get; } = new();

    /// <summary>Draws the outcome of an attempt that has none planned.</summary>
    public Func<Command, object>? Draw { get; set; }

    /// <summary>Every attempt of a write with a key, in order.</summary>
    public List<Command> Attempts { get; } = [];

    /// <summary>Whether a session was closed.</summary>
    public bool IsClosed { get; private set; }

    /// <summary>How many answers are held.</summary>
    public int Held
    {
        get
        {
            lock (_gate)
            {
                return _held.Count;
            }
        }
    }

    public StateMachine Machine(int shard = 0) => _machines[shard];

    /// <summary>The value of the counter <c>n</c>, null for none.</summary>
    public string? Counter() =>
        Machine().Get("n"u8.ToArray()) is { Code: ResultCode.Ok } got ? Encoding.UTF8.GetString(got.Value.Span) : null;

    /// <summary>Adds to <see cref="Plan"/>.</summary>
    public void Enqueue(params object[] fates) => Array.ForEach(fates, Plan.Enqueue);

    /// <summary>
    /// Draws any trouble for every second attempt or so. Sometimes late attempts arrive, or so much log time passes that sessions expire.
    /// </summary>
    public object DrawAnyTrouble(Random random)
    {
        if (random.Next(50) == 0)
        {
            DeliverLate();
        }

        if (random.Next(400) == 0)
        {
            Advance(SessionTerms.Default.IdleMs);
        }

        return random.Next(10) switch
        {
            0 => Fate.Lost,
            1 => Fate.AnswerLost,
            2 => Fate.Late,
            3 => Fate.NotSent,
            4 => random.Next(3) switch { 0 => ResultCode.Overloaded, 1 => ResultCode.NoQuorum, _ => ResultCode.Indeterminate },
            _ => Fate.Answered,
        };
    }

    /// <summary>Advances the shards' log time.</summary>
    public void Advance(long ms) => _stampMs += ms;

    public void DeliverLate()
    {
        lock (_gate)
        {
            _late.ForEach(late => Apply(late.Shard, late.Command));
            _late.Clear();
        }
    }

    public void ReleaseHeld()
    {
        (Action<Outcome> Answer, Outcome Outcome)[] released;
        lock (_gate)
        {
            released = [.. _held];
            _held.Clear();
        }

        Array.ForEach(released, static held => held.Answer(held.Outcome));
    }

    /// <inheritdoc/>
    public Target Choose(in ReplicaRequest request, NodeId hint, int attempt)
    {
        var route = _routes[request.Shard == default ? Owner : request.Shard.Value - 1];
        return new Target(LedElsewhere && !request.Forward ? Location.Elsewhere : Location.Here, route, new NodeId("n1"));
    }

    /// <inheritdoc/>
    public void Request(in Target target, in ReplicaRequest request, Action<Outcome> answer)
    {
        Outcome outcome;
        lock (_gate)
        {
            var fate = FateOf(request.Command);
            outcome = Meet(fate, target.Route!.Shard.Value - 1, request.Command);
            if (fate is Fate.Held)
            {
                _held.Enqueue((answer, outcome));
                return;
            }
        }

        answer(outcome);
    }

    public CommandResult Apply(int shard, Command command)
    {
        lock (_gate)
        {
            command = command.WriteIdentity switch
            {
                WriteIdentity.Opening => command with { WriteIdentity = new WriteIdentity.Opening(Sessions) },
                WriteIdentity.ByKey byKey => command with { WriteIdentity = byKey with { Terms = Keys } },
                _ => command,
            };
            var results = new List<CommandResult>();
            var machine = _machines[shard];
            new EntryRun(machine).Begin(
                new Entry(machine.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(_stampMs, [command])), results);
            return results[0];
        }
    }

    private object FateOf(Command command)
    {
        IsClosed |= command.Kind == CommandKind.CloseSession;
        var hasKey = !command.Key.IsEmpty;
        if (hasKey)
        {
            Attempts.Add(command);
        }

        object? planned = null;
        var isPlanned = (command.Kind == CommandKind.OpenSession && OpeningPlan.TryDequeue(out planned))
            || (hasKey && Plan.TryDequeue(out planned));
        return isPlanned ? planned! : Draw?.Invoke(command) ?? Fate.Answered;
    }

    private Outcome Meet(object fate, int shard, Command command)
    {
        var lost = Outcome.Of(ResultCode.Indeterminate, "the answer was lost");
        switch (fate)
        {
            case CommandResult result:
                return new Outcome(result, null, default, null);
            case ResultCode code:
                return Outcome.Of(code, $"refused with {code}");
            case Fate.NotSent:
                return Outcome.Of(ResultCode.NotLeader, "not sent");
            case Fate.Lost:
                return lost;
            case Fate.AnswerLost:
                Apply(shard, command);
                return lost;
            case Fate.Late:
                _late.Add((shard, command));
                return lost;
            default:
                return new Outcome(Apply(shard, command), null, default, null);
        }
    }
}
