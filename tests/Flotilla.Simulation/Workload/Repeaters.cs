using Flotilla.Calls;
using Flotilla.Contracts.Calls;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Clients that send writes again long after they were answered, in spite of the outages in between (<see cref="Faults.Outages"/>). Every
/// attempt must get the first result while the write's key or session lives. Other records must be there until they expire by
/// the log time, and not longer.
/// </summary>
internal sealed class Repeaters(World world, Workload workload, Chance chance)
{
    private const int Clients = 4;

    // Each leap takes a sixteenth of a life, or 10 s.
    private const int LeapsOfLife = 14;
    private const long ShortestLifeMs = 1_200_000;

    private readonly Requester _requester = new(world, workload, chance.Fork());
    private readonly List<Deed> _deeds = [];
    private int _count;

    /// <summary>Starts them.</summary>
    public void Begin()
    {
        for (var client = 0; client < Clients; client++)
        {
            Next();
        }
    }

    private void Next() => world.Scheduler.After(chance.Exponential(150_000), () =>
    {
        _deeds.RemoveAll(deed => deed.Leaps < world.Leaps - LeapsOfLife);
        if (workload.Stopping)
        {
            return;
        }

        if (_deeds.Count > 0 && chance.Hit(0.6))
        {
            Send(chance.Pick(_deeds));
        }
        else if (chance.Hit(0.3))
        {
            Expire();
        }
        else if (chance.Hit(0.4) && !world.Options.Moves)
        {
            OpenSession();
        }
        else
        {
            var lifeMs = chance.Between(ShortestLifeMs, world.Options.Replica.IdempotencyKeys.LifeMs);
            Begin(default, new WriteIdentity.ByKey(Keys.Bytes($"deed {++_count}"), new KeyTerms(lifeMs, 0)));
        }
    });

    private void Begin(ShardId shard, WriteIdentity once)
    {
        var name = shard == default ? $"o{_count % 8}" : workload.Keys.Final.Single(final => final.Shard == shard).Key;
        var command = Command.Increment(Keys.Bytes($"{{{name}}}deeds"), 1) with { WriteIdentity = once };
        var deed = new Deed(shard, command, world.Leaps);
        _deeds.Add(deed);
        Send(deed);
    }

    private void Send(Deed deed)
    {
        var isRetry = deed.Attempts++ > 0 && chance.Hit(0.5);
        if (deed.Command.WriteIdentity is WriteIdentity.ByKey)
        {
            var timeout = TimeSpan.FromSeconds(4.5);
            chance.Pick(workload.Gateways).Carry(deed.Command, isRetry, timeout, null, outcome => Answered(deed, outcome));
        }
        else
        {
            QueryLeader(deed.Shard, deed.Command, outcome => Answered(deed, outcome));
        }
    }

    private void Answered(Deed deed, Outcome? outcome)
    {
        if (outcome is { Code: ResultCode.SessionExpired or ResultCode.KeyExpired } && deed.Leaps >= world.Leaps - LeapsOfLife)
        {
            throw new SimulationException($"{deed} is forgotten: {outcome.Value.Code} (hazard 35)");
        }

        if (outcome is { } reported && Answers.SaidIn(in reported) == Said.Result)
        {
            var result = $"{reported.Code} {reported.Result.Version} {Keys.Text(reported.Result.Value)}";
            if (deed.Result is not null && deed.Leaps >= world.Leaps - LeapsOfLife)
            {
                world.Count(deed.LeapsAtLast < world.Leaps ? "repeated after an outage" : "repeated");
                if (deed.Result != result)
                {
                    throw new SimulationException($"{deed} happened again, with {result} instead of {deed.Result} (hazard 35)");
                }
            }

            deed.Result ??= result;
            deed.LeapsAtLast = world.Leaps;
        }

        Next();
    }

    private void OpenSession()
    {
        var shard = chance.Pick(workload.Keys.Final).Shard;
        QueryLeader(shard, Command.OpenSession(), outcome =>
        {
            if (outcome is { Code: ResultCode.Ok } opened)
            {
                _count++;
                Begin(shard, new WriteIdentity.InSession(SessionId.Of(opened.Result), 1, 0));
            }
            else
            {
                Next();
            }
        });
    }

    // Writes a record that expires, and looks for it later.
    private void Expire()
    {
        var (shard, neighbour) = chance.Pick(workload.Keys.Final);
        var key = Keys.Bytes($"{{{neighbour}}}brief {++_count}");
        var ttlMs = chance.Hit(0.5) ? chance.Between(500, 20_000) : chance.Between(20_000, 100_000_000);
        var before = LogTimeOf(shard);
        QueryLeader(shard, Command.Put(key, key, ttlMs), outcome =>
        {
            if (outcome is not { Code: ResultCode.Ok })
            {
                Next();
                return;
            }

            var written = LogTimeOf(shard);
            world.Scheduler.After(chance.Between(100_000, 15_000_000), () =>
            {
                var requested = LogTimeOf(shard);
                QueryLeader(shard, Command.Get(key), found =>
                {
                    var isThere = found?.Code == ResultCode.Ok;
                    if ((isThere && requested >= written + ttlMs)
                        || (found?.Code == ResultCode.NotFound && LogTimeOf(shard) < before + ttlMs))
                    {
                        var what = isThere ? "is still there" : "has gone";
                        throw new SimulationException(
                            $"a record for {ttlMs} ms, written at {before} to {written}, {what} at {requested} (hazard 8)");
                    }

                    world.Count(isThere ? "record not yet expired" : "record expired");
                    Next();
                });
            });
        });
    }

    // The highest that any replica has applied, also before it stopped.
    private long LogTimeOf(ShardId shard) => world.Nodes.Max(node => World.ReplicaOn(node, shard)?.Replica?.LogTimeMs ?? 0);

    private void QueryLeader(ShardId shard, Command command, Action<Outcome?> answered)
    {
        var node = world.LeaderOf(shard)?.Node ?? chance.Pick(world.Nodes);
        var request = new ReplicaRequest(command, shard, Stale: false, Forward: false, default);
        var isOver = false;
        _requester.Request("repeater", $"{command.Kind} {command.WriteIdentity}", shard, node, request, isHere: false, outcome =>
        {
            if (!isOver)
            {
                isOver = true;
                answered(outcome);
            }
        });
    }

    private sealed class Deed(ShardId shard, Command command, int leaps)
    {
        public ShardId Shard => shard;

        public Command Command => command;

        /// <summary>How often time had leapt when it began.</summary>
        public int Leaps => leaps;

        /// <summary>How often time had leapt at the last response.</summary>
        public int LeapsAtLast { get; set; }

        public int Attempts { get; set; }

        public string? Result { get; set; }

        public override string ToString() => $"{command.Kind} {Keys.Text(command.Key)} {command.WriteIdentity}";
    }
}
