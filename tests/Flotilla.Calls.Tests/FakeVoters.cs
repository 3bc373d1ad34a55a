using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Calls.Tests;

/// <summary>
/// A fake shard in a register mode, and its log for the time outside of it: three voters with one register for each
/// key, behind a network whose faults the test chooses. Attempt 0 goes to voter 0, which is local if <see
/// cref="IsMember"/>; each later one goes to the next voter.
/// </summary>
internal sealed class FakeVoters : IFakeReplicas
{
    private FakeRoute _route = RouteOf(1);
    private readonly Dictionary<string, (Version Version, string Value)> _registers = [with(StringComparer.Ordinal)];
    private ulong _counter;
    private uint _modeEpoch = 1;

    /// <summary>Whether a register epoch is open.</summary>
    public bool IsOpen { get; set; } = true;

    /// <summary>Whether the gateway's routing table says that one is open.</summary>
    public bool IsThoughtOpen { get; set; } = true;

    /// <summary>Whether the gateway's node has a replica.</summary>
    public bool IsMember { get; set; }

    /// <summary>
    /// The outcomes of the next attempts of writes with keys: a <see cref="Fate"/> or a result code. All further attempts are answered.
    /// </summary>
    public Queue<object> Plan { get; } = new();

    /// <summary>Called before each attempt of a write with a key.</summary>
    public Action<int>? Before { get; set; }

    /// <summary>Every attempt of a write with a key, in order, with its voter.</summary>
    public List<(int Voter, Command Command)> Attempts { get; } = [];

    /// <summary>Every stored write, in order.</summary>
    public List<(Version Version, string Value)> Stored { get; } = [];

    /// <summary>How many writes the log executed.</summary>
    public int Logged { get; private set; }

    public string? ValueOf(string key) => _registers.TryGetValue(key, out var there) ? there.Value : null;

    /// <summary>Ends the epoch, and begins another at once.</summary>
    public void BeginAnother() => _modeEpoch += 2;

    /// <summary>Moves the slots to another shard, which is also in a register mode.</summary>
    public void Move() => _route = RouteOf(2);

    public Target Choose(in ReplicaRequest request, NodeId hint, int attempt)
    {
        var asOpen = request.AsOpen ?? IsThoughtOpen;
        _route.EpochVoters = IsThoughtOpen ? _route.Voters : [];
        var voter = asOpen ? attempt % 3 : 0;
        return new Target(voter == 0 && IsMember ? Location.Here : Location.There, _route, _route.Voters[voter])
        {
            AnyReplica = asOpen,
            IsOpen = asOpen,
        };
    }

    public void Request(in Target target, in ReplicaRequest request, Action<Outcome> answer) => answer(Answer(in target, in request));

    private Outcome Answer(in Target target, in ReplicaRequest request)
    {
        var command = request.Command;
        if (command.Key.IsEmpty)
        {
            return IsOpen
                ? Outcome.Of(ResultCode.InOtherMode, "open")
                : new Outcome(new CommandResult(ResultCode.Ok, new Version(0, 0, ++_counter, 0), default), null, default, null);
        }

        Attempts.Add((_route.Voters.ToList().IndexOf(target.Node), command));
        Before?.Invoke(Attempts.Count);
        var fate = Plan.TryDequeue(out var planned) ? planned : Fate.Answered;
        var lost = Outcome.Of(ResultCode.Indeterminate, "the answer was lost");
        switch (fate)
        {
            case ResultCode code:
                return Outcome.Of(code, $"refused with {code}");
            case Fate.NotSent:
                return Outcome.Of(ResultCode.NotLeader, "not sent");
            case Fate.Lost:
                return lost;
            case Fate.AnswerLost:
                var result = Execute(in command);
                return target.Location == Location.Here && result is { Code: ResultCode.Ok }
                    ? lost with { Result = CommandResult.Of(new Reason.Unclear(new RegisterName(result.Version, 0))) }
                    : lost;
            default:
                return new Outcome(Execute(in command), null, default, null);
        }
    }

    private static FakeRoute RouteOf(int shard) => new(new ShardId(shard), new NodeId("n1"), new NodeId("n2"), new NodeId("n3"));

    private CommandResult Execute(in Command command)
    {
        var isRegister = command.WriteIdentity is WriteIdentity.ByRegister or WriteIdentity.NameWanted or WriteIdentity.SameWrite;
        if (!IsOpen)
        {
            Logged += isRegister ? 0 : 1;
            return command.WriteIdentity is WriteIdentity.SameWrite ? CommandResult.Of(ResultCode.SessionExpired)
                : isRegister ? CommandResult.Of(ResultCode.InOtherMode)
                : new CommandResult(ResultCode.Ok, new Version(1, _modeEpoch, ++_counter, 0), default);
        }

        if (!isRegister)
        {
            return CommandResult.Of(ResultCode.InOtherMode);
        }

        if (command.Kind is not (CommandKind.Put or CommandKind.Delete))
        {
            return CommandResult.Of(ResultCode.UnsupportedInMode);
        }

        var name = command.WriteIdentity switch
        {
            WriteIdentity.SameWrite same => same.Name,
            WriteIdentity.ByRegister { Name: { } given } => given,
            _ => new RegisterName(new Version(1, _modeEpoch, ++_counter, 7), 0),
        };
        if (command.WriteIdentity is WriteIdentity.NameWanted)
        {
            return CommandResult.OfDrawn(name);
        }

        if (name.Version.ModeEpoch != _modeEpoch)
        {
            return CommandResult.Of(command.WriteIdentity is WriteIdentity.SameWrite ? ResultCode.SessionExpired : ResultCode.InOtherMode);
        }

        var (key, value) = (System.Text.Encoding.UTF8.GetString(command.Key.Span), System.Text.Encoding.UTF8.GetString(command.Value.Span));
        Stored.Add((name.Version, value));
        if (!_registers.TryGetValue(key, out var there) || name.Version.CompareTo(there.Version) > 0)
        {
            _registers[key] = (name.Version, value);
        }

        return new CommandResult(ResultCode.Ok, name.Version, default);
    }
}
