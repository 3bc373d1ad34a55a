using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Simulation.Invariants;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Nodes run the earlier or the later release, and may change it at each start, until an operator finishes the upgrade. Then the
/// nodes are restarted with the later release one by one. Meanwhile the leaders are asked to raise the format level, sometimes
/// too early: they must check that all members can read it. Sometimes a node still starts with the earlier release. Invariants:
/// no node holds data that its release can't read, and no level ever falls.
/// </summary>
public sealed class Releases(World world, Chance chance) : Invariant
{
    private const int Earlier = FormatLevel.Oldest;
    private const int Later = FormatLevel.Newest;

    private readonly Dictionary<ShardId, (LogIndex Index, int Level)> _committed = [];
    private SimulatedNode? _goesBack;
    private bool _isFinishing;
    private bool _isOver;

    /// <summary>Schedules the end of the upgrade.</summary>
    public void Begin() => world.Scheduler.After(chance.Between(2_000_000, world.Options.Seconds * 700_000L), () =>
    {
        _isFinishing = true;
        world.Transcript.Line("the upgrade is to be finished");
        Upgrade();
        Request();
    });

    /// <summary>The time of faults is over: every node runs the later release.</summary>
    public void End()
    {
        _isOver = _isFinishing = true;
        foreach (var node in world.Nodes.Where(static node => node is { Up: true, NewestLevel: Earlier }))
        {
            node.Stop(power: false);
            world.StartIfDown(node);
        }
    }

    /// <summary>Chooses the release before a start. An earlier one refuses data that it can't read.</summary>
    public void Choose(SimulatedNode node)
    {
        var isEarlier = chance.Hit(_isOver ? 0 : node == _goesBack ? 1 : _isFinishing ? 0.15 : 0.5);
        _goesBack = node == _goesBack ? null : _goesBack;
        var holds = node.Boot == 0
            ? Earlier
            : node.Replicas.Max(static hosted => Math.Max(hosted.Replica?.Raft.Configuration.Level ?? Earlier, hosted.ReceivedLevel));

        // An unfinished batch of the old process may still be on the disk, and have a later level.
        if (isEarlier
            && (holds > Earlier
                || (_isFinishing && node.Replicas.Any(static hosted =>
                    (hosted.Log.Last, hosted.Log.LastTerm) != (hosted.DurableLog.Last, hosted.DurableLog.LastTerm)))))
        {
            world.Count("earlier release refuses its data");
            isEarlier = false;
        }

        node.NewestLevel = isEarlier ? Earlier : Later;
        node.Level = FormatLevel.First;
        world.Count(isEarlier ? "start of the earlier release" : "start of the later release");
    }

    /// <summary>Whether two nodes refuse to connect, because one has committed a level that the other can't read.</summary>
    public bool AreApart(int one, int other) =>
        world.Nodes[one].Level > world.Nodes[other].NewestLevel || world.Nodes[other].Level > world.Nodes[one].NewestLevel;

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        var raft = hosted.Replica.Raft;
        if (raft.Level > hosted.Node.NewestLevel)
        {
            throw Broken(
                $"{hosted.Name} holds what is of format level {raft.Level}, and its release reads up to {hosted.Node.NewestLevel}");
        }

        var (index, configuration) = raft.CommittedConfiguration;
        hosted.Node.Level = Math.Max(hosted.Node.Level, configuration.Level);
        var known = _committed.GetValueOrDefault(hosted.Genesis.Shard, (Index: LogIndex.Zero, Level: FormatLevel.First));
        if (index > known.Index)
        {
            if (configuration.Level < known.Level)
            {
                throw Broken(
                    $"the format level of shard {hosted.Genesis.Shard} falls from {known.Level} to {configuration.Level} at {index}");
            }

            if (configuration.Level > known.Level)
            {
                world.Count("format level raised");
            }

            _committed[hosted.Genesis.Shard] = (index, configuration.Level);
        }
    }

    private void Upgrade() => world.Scheduler.After(chance.Between(100_000, 1_500_000), () =>
    {
        if (!_isOver && world.Nodes.FirstOrDefault(static node => node is { Up: true, NewestLevel: Earlier }) is { } node)
        {
            world.Count("exchange for the later release");
            node.Stop(power: false);
            world.Scheduler.After(chance.Between(10_000, 500_000), () => world.StartIfDown(node));
        }

        if (!_isOver)
        {
            Upgrade();
        }
    });

    private void Request() => world.Scheduler.After(chance.Between(50_000, 1_000_000), () =>
    {
        foreach (var shard in world.Shards.ToArray())
        {
            if (world.LeaderOf(shard.Shard) is { } leader)
            {
                leader.Node.Post(leader, (replica, clock) =>
                {
                    var outcome = replica.RaiseLevel(Later, Reads, clock);
                    world.Count($"raise: {outcome}");
                    if (outcome == ChangeOutcome.Accepted
                        && replica.Raft.Configuration.Members.FirstOrDefault(member => !Reads(member.Id)) is { Id.IsNone: false } left)
                    {
                        throw Broken($"{leader.Name} raises the format level, which {left.Id} can't read: it is shut out");
                    }

                    if (outcome == ChangeOutcome.Accepted && chance.Hit(0.3))
                    {
                        world.Scheduler.After(1, () => GoBack(leader.Node));
                    }
                });
            }
        }

        if (_isOver)
        {
            KeepLevel();
        }
        else
        {
            Request();
        }
    });

    // Like the product, this raises every shard to the level that any has reached. Slots move only to a shard that has followed.
    private void KeepLevel() => world.Scheduler.After(1_000_000, () =>
    {
        var isReached = _committed.Values.Any(static committed => committed.Level >= Later);
        foreach (var shard in world.Shards.ToArray())
        {
            if (isReached && world.LeaderOf(shard.Shard) is { Replica.Raft.Level: < Later } leader)
            {
                leader.Node.Post(leader, (replica, clock) => replica.RaiseLevel(Later, Reads, clock));
            }
        }

        KeepLevel();
    });

    // All other nodes die before they get the entry that raises the level. The first one to return is needed to commit it, and
    // runs the earlier release again.
    private void GoBack(SimulatedNode leader)
    {
        var others = world.Nodes.Where(node => node != leader && node.Up).ToList();
        if (_isOver || others.Count == 0)
        {
            return;
        }

        world.Count("back to the earlier release as the level rises");
        _goesBack = chance.Pick(others);
        foreach (var node in others)
        {
            node.Stop(power: false);
            world.Scheduler.After(
                node == _goesBack ? chance.Between(1_000, 50_000) : chance.Between(100_000, 1_000_000), () => world.StartIfDown(node));
        }
    }

    private bool Reads(NodeId id) => world.NodeOf(id) is { Up: true, NewestLevel: >= Later };
}
