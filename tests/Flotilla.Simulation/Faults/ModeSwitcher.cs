using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Switches the modes of shards at random, during all other faults. For switches to and from quorum and async it repeats the
/// request to the leader until the switch is done or another mode is wanted, as an operator does.
/// </summary>
public sealed class ModeSwitcher
{
    private static readonly ShardMode[] LogModes = [ShardMode.Raft, ShardMode.Sync, ShardMode.Chain];
    private readonly World _world;
    private readonly Chance _chance;
    private readonly double _everyUs;
    private readonly ShardMode[] _modes;
    private readonly SortedDictionary<ShardId, Wish> _wishes = [];
    private bool _stopped;

    /// <summary>Creates a switcher, which does nothing yet.</summary>
    public ModeSwitcher(World world, Chance chance)
    {
        _world = world;
        _chance = chance;
        _everyUs = chance.Between(700_000, 8_000_000) / (world.Options.Registers ? 2 : 1);
        _modes = !world.Options.Registers ? LogModes
            : world.Options.Async ? [.. LogModes, ShardMode.Quorum, ShardMode.Async, ShardMode.Async]
            : [.. LogModes, ShardMode.Quorum, ShardMode.Quorum];
    }

    /// <summary>Begins to switch.</summary>
    public void Begin()
    {
        if (_world.Options.Modes)
        {
            Next();
        }
    }

    /// <summary>Requests no more switches.</summary>
    public void Stop()
    {
        _stopped = true;
        _wishes.Clear();
    }

    /// <summary>
    /// Repeats the request until the shard is in this mode, then calls <paramref name="done"/>. A later request for the same
    /// shard replaces this one.
    /// </summary>
    public void Want(ShardId shard, ShardMode mode, bool force = false, Action? done = null)
    {
        _wishes[shard] = new Wish(mode, force, _world.Meaning!.Of(shard).Ownership.Mode, done);
        Request(shard, _wishes[shard]);
    }

    private void Next() => _world.Scheduler.After(_chance.Exponential(_everyUs), () =>
    {
        if (!_stopped)
        {
            Switch();
            Next();
        }
    });

    private void Switch()
    {
        var shard = _chance.Pick(_world.Shards).Shard;
        if (_world.Options.Registers)
        {
            // Replaces an unfinished request. Sometimes nobody repeats the request, as if the operator had left.
            var mode = _chance.Pick(_modes);
            if (_chance.Hit(0.1))
            {
                _wishes.Remove(shard);
            }
            else if (!_wishes.ContainsKey(shard) || _chance.Hit(0.3))
            {
                _world.Count($"switch to {mode}");
                Want(shard, mode, _world.Options.Forced && _chance.Hit(0.4));
            }

            return;
        }

        if (_world.LeaderOf(shard) is { } leader)
        {
            var mode = _chance.Pick(_modes);
            _world.Count($"switch to {mode}");
            leader.Node.Post(leader, (replica, _) => replica.Moves.Propose(new ShardLogEntry.SetMode(mode)));
        }
    }

    private void Request(ShardId shard, Wish wish)
    {
        if (_wishes.GetValueOrDefault(shard) != wish)
        {
            return;
        }

        if (_world.IsRetired(shard))
        {
            Done(shard, wish);
            return;
        }

        if (_world.LeaderOf(shard) is { } leader)
        {
            leader.Node.Post(leader, (replica, clock) =>
            {
                if (_wishes.GetValueOrDefault(shard) != wish)
                {
                    return;
                }

                _world.MayLose |= wish.Force;
                var outcome = replica.Registers.SwitchMode(wish.Mode, wish.Force, clock);
                if (outcome.State == SwitchState.Done)
                {
                    Done(shard, wish);
                }
                else if (outcome.State == SwitchState.HeldUp)
                {
                    _world.Count("switch held up");
                }
            });
        }

        _world.Scheduler.After(_chance.Between(20_000, 400_000), () => Request(shard, wish));
    }

    private void Done(ShardId shard, Wish wish)
    {
        _wishes.Remove(shard);
        if (wish.From != wish.Mode)
        {
            _world.Count($"{wish.From} to {wish.Mode}");
        }

        wish.Done?.Invoke();
    }

    private sealed record Wish(ShardMode Mode, bool Force, ShardMode From, Action? Done);
}
