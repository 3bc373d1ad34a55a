using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Linearizability;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Outcome = Flotilla.Calls.Outcome;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// A process with a gateway: a router, or a part of a node that dies with it. The product's own code (Flotilla.Calls) decides
/// about each request; this class only provides time and network. The gateway reaches every node even if nodes don't reach each
/// other, which makes old leaders dangerous. If a connection breaks, its requests continue, so an earlier attempt may still wait
/// somewhere when the next one begins.
/// </summary>
public sealed class GatewayProcess : ITargets
{
    private const int TimeoutMs = 3_000;
    private const int NamedTimeoutMs = 4_500;
    private const int OpeningMs = 1_000;

    private readonly World _world;
    private readonly Workload _workload;
    private readonly Chance _chance;
    private readonly int _number;
    private readonly Requester _requester;
    private readonly KnownCluster _known;
    private readonly Targets _targets;
    private SessionBook _book = null!;
    private SessionBook _withoutSessions = null!;
    private SimulatedNode? _first;
    private int _homeBoot;
    private int _life;

    /// <summary>Creates a gateway without sessions.</summary>
    public GatewayProcess(World world, Workload workload, int number, Chance chance)
    {
        _world = world;
        _workload = workload;
        _chance = chance;
        _number = number;
        _requester = new Requester(world, workload, chance.Fork());
        _known = new KnownCluster(world, workload, chance.Fork(), number);
        _targets = new Targets(_known);
        Renew();
    }

    /// <summary>
    /// Executes one request and returns the result; null if it is unknown. The first attempt goes to <paramref name="first"/>, if given.
    /// </summary>
    public void Carry(ClientRequest request, Action<CommandResult?> done, SimulatedNode? first = null)
    {
        var isRead = request.Kind == OperationKind.Get;
        var story = isRead ? null : new WriteStory(_world, request);
        var command = isRead ? Command.Get(Keys.Bytes(request.Key)) : request.ToCommand();
        var timeout = TimeSpan.FromMilliseconds(request.Naming == Naming.Plain ? TimeoutMs : NamedTimeoutMs);
        Begin(command, false, timeout, request.Naming == Naming.Plain ? _withoutSessions : _book, story, first, (outcome, attempts) =>
        {
            var result = outcome is null or { Code: ResultCode.Indeterminate or ResultCode.SessionExpired } ? null : outcome?.Result;
            story?.Ended(result, attempts);
            done(result);
        });
    }

    /// <summary>
    /// Executes a write that already has a name, for a caller that may retry it. The result is null if this process dies with the
    /// request.
    /// </summary>
    internal void Carry(
        Command command, bool isRetry, TimeSpan timeout, WriteStory? story, Action<Outcome?> done, SimulatedNode? first = null) =>
        Begin(command, isRetry, timeout, _book, story, first, (outcome, _) => done(outcome));

    /// <summary>Replaces the process with a new one. The results of requests in its sessions stay unknown.</summary>
    public void Restart()
    {
        _world.Count("gateway restart");
        _life++;
        Renew();
    }

    /// <inheritdoc/>
    public Target Choose(in ReplicaRequest request, NodeId hint, int attempt)
    {
        var target = _targets.Choose(in request, hint, attempt);
        return _first is null ? target : new Target(Location.There, target.Route, _first.Id) { AnyReplica = true, IsOpen = target.IsOpen };
    }

    private Instant Now => new(_world.Scheduler.NowUs);

    private void Begin(
        Command command, bool isRetry, TimeSpan timeout, SessionBook book, WriteStory? story, SimulatedNode? first,
        Action<Outcome?, int> done)
    {
        LookAfterHome();
        var request = new ReplicaRequest(command, default, Stale: false, Forward: true, Now.PlusMs(timeout.TotalMilliseconds));
        ClientCall call = command.Kind == CommandKind.Get ? new ReadCall(this, in request) : new WriteCall(book, in request, isRetry);
        _first = first;
        var step = call.Next(Now);
        _first = null;
        Advance(new Errand(call, _life) { Story = story, Done = done }, step);
    }

    private void Renew()
    {
        _book = new SessionBook(this, OpeningMs, _chance.Next(), _world.Options.Replica.Sessions.Window);
        _withoutSessions = new SessionBook(this, OpeningMs, seed: 1);
        _withoutSessions.Close(default);
        LookAfterHome();
    }

    // Every second gateway is a part of a node. While that node is down, its clients use a router.
    private void LookAfterHome()
    {
        var home = _number % 2 == 0 ? null : _world.Nodes[_number % _world.Nodes.Count];
        if (_known.Home is not null && (!home!.Up || home.Boot != _homeBoot))
        {
            _known.Home = null;
            Restart();
        }
        else if (_known.Home is null && home is { Up: true })
        {
            (_known.Home, _homeBoot) = (home, home.Boot);
        }
    }

    private void Advance(Errand errand, Step step)
    {
        while (_book.TakeDue() is { } due)
        {
            var begun = due.Next(Now);
            var isOpening = due.Attempt.Command.Kind == CommandKind.OpenSession;
            if (isOpening && errand.Done is not null && due.Attempt.Shard != errand.Call.Target.Route?.Shard)
            {
                _world.Count("session opened ahead");
            }

            Advance(new Errand(due, _life), begun);
        }

        switch (step)
        {
            case Step.Send:
                Request(errand);
                break;
            case Step.Wait:
                // Sometimes the gateway is woken early, perhaps without any news.
                var waitUs = Math.Min(errand.Call.WaitMs, 40) * 1000;
                _world.Scheduler.After((long)(_chance.Hit(0.3) ? waitUs * _chance.Below(100) / 100 : waitUs) + 1, () =>
                {
                    if (IsAlive(errand))
                    {
                        Advance(errand, errand.Call.Next(Now));
                    }
                });
                break;
            default:
                End(errand, errand.Call.Outcome);
                break;
        }
    }

    private void Request(Errand errand)
    {
        var (target, request) = (errand.Call.Target, errand.Call.Attempt);
        var number = ++errand.Attempts;
        var isHere = target.Location == Location.Here;
        var what =
            $"{request.Command.Kind} {Keys.Text(request.Command.Key)} {Keys.Short(Keys.Text(request.Command.Value))} "
            + $"{request.Command.WriteIdentity}";
        if (!isHere && request.Command is { WriteIdentity: WriteIdentity.ByRegister { Name: null }, FitsRegisters: true })
        {
            throw new SimulationException($"g{_number} sends {what} without a name, so it cannot send the same write again (hazard 50)");
        }

        if (request.Command.WriteIdentity is WriteIdentity.InSession { Origin.Value: 0 } name)
        {
            var named = (Name: (name.Session, name.Sequence), target.Route!.Shard);
            errand.Named = errand.Named.Name != named.Name || errand.Named == named
                ? named
                : throw new SimulationException($"g{_number} sends {what} of shard {errand.Named.Shard} to {named.Shard} (hazard 37)");
        }

        errand.Story?.Tried(in request, errand.Call is WriteCall { IsInDoubt: true });
        _requester.Request(
            $"g{_number}", what, target.Route!.Shard, isHere ? _known.Home! : _world.NodeOf(target.Node), request, isHere, outcome =>
        {
            if (outcome is { } reported)
            {
                errand.Story?.Reported(in reported, request.Command.WriteIdentity is WriteIdentity.NameWanted);
            }

            Answered(errand, number, outcome);
        });

        // A connection may break at any time, and its request continues.
        var breaks = isHere || request.Command.WriteIdentity is null || !_world.AnswersGetLost || _workload.Stopping ? 0
            : Keys.IsMoving(_world, Keys.Text(request.Command.Key)) ? 0.5
            : 0.25;
        if (_chance.Hit(breaks))
        {
            var afterUs = _chance.Hit(0.7) ? _chance.Between(500, 30_000) : _chance.Between(30_000, 1_000_000);
            _world.Scheduler.After(afterUs, () => Answered(errand, number, null));
        }
    }

    private void Answered(Errand errand, int number, Outcome? outcome)
    {
        if (number != errand.Attempts || number == errand.Answered || !IsAlive(errand))
        {
            return; // Each attempt has only one outcome.
        }

        errand.Answered = number;
        var said = outcome ?? Outcome.Of(ResultCode.Indeterminate, "no answer came");
        Advance(errand, errand.Call.Answered(in said, Now));
    }

    private bool IsAlive(Errand errand)
    {
        LookAfterHome();
        if (errand.Life != _life && !errand.Ended)
        {
            errand.Ended = true;
            errand.Done?.Invoke(null, errand.Attempts); // The process of the request has ended.
        }

        return !errand.Ended;
    }

    private void End(Errand errand, in Outcome outcome)
    {
        errand.Ended = true;
        if (errand.Done is null && errand.Call.Attempt.Command.Kind == CommandKind.OpenSession && outcome.Code == ResultCode.Ok)
        {
            _world.Count("session");
        }

        errand.Done?.Invoke(outcome, errand.Attempts);
    }

    /// <summary>A request with all its attempts.</summary>
    private sealed class Errand(ClientCall call, int life)
    {
        public ClientCall Call => call;

        /// <summary>The number of the process that began the request.</summary>
        public int Life => life;

        /// <summary>The story of a client's write; null for other requests.</summary>
        public WriteStory? Story { get; init; }

        /// <summary>Called with the outcome and the number of attempts; null for the opening or closing of a session.</summary>
        public Action<Outcome?, int>? Done { get; init; }

        public int Attempts { get; set; }

        /// <summary>The request's latest write ID in a session, and the shard of that session.</summary>
        public ((SessionId, ulong) Name, ShardId Shard) Named { get; set; }

        /// <summary>The last attempt that had an outcome.</summary>
        public int Answered { get; set; }

        public bool Ended { get; set; }
    }
}
