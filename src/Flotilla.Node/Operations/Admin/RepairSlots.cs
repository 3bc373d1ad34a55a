using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The part of the command <c>recover</c> that concerns the whole cluster: it says which slots lose what, and waits until the leaders have
/// given each slot one owner (<see cref="Shards.SlotRepairer"/>).
/// </summary>
internal sealed class RepairSlots(ClusterState cluster, PeerCalls calls, Gossip gossip)
{
    /// <summary>What a dry run says if it has no census.</summary>
    public const string LossesAreUnknown =
        "Which slots lose what is not known yet, because slots are moving or replicas are still applying their logs. Ask again to see it.";

    private static readonly PollInterval Interval = new(FirstMs: 10, LongestMs: 100);

    /// <summary>Whether the logs can contain the steps of a repair.</summary>
    public bool IsPossible => cluster.Level >= FormatLevel.SlotRepair;

    /// <summary>Whether some slots have no owner, as far as this process knows.</summary>
    public bool SeesUnownedSlots => !gossip.View.Unowned.IsEmpty;

    /// <summary>Takes a census. Null if slots or leaders kept changing until the deadline.</summary>
    public Task<SlotCensus?> CensusAsync(Instant deadline) =>
        Polling.UntilAsync(() => SlotCensus.TakeAsync(cluster, calls, gossip), static census => census is not null, deadline, Interval);

    /// <summary>Sentences that say which slots lose what.</summary>
    /// <param name="route">The shard to recover.</param>
    /// <param name="isDiscarded">Whether the shard has no replica, and is given up.</param>
    /// <param name="deadline">The time of the last attempt.</param>
    public async Task<IReadOnlyList<string>> LossesAsync(ShardRoute route, bool isDiscarded, Instant deadline)
    {
        var key = new ShardKey(route.Shard, route.Group.Value);
        var census = await Polling.UntilAsync(() => SlotCensus.TakeAsync(cluster, calls, gossip), HasShard, deadline, Interval);
        if (!HasShard(census))
        {
            return [LossesAreUnknown];
        }

        // The survivors can't know of a shard that was added while they were down.
        var losses = SlotLosses.Of(census!.Repair, census.View, isDiscarded ? key : null);
        var others = string.Join(", ", census.Absent.Where(node => !route.Members.Contains(node) && !cluster.IsAlive(node)));
        return others.Length == 0
            ? losses
            : [.. losses, $"These nodes are down too, and may have newer copies of slots. If you can, start them first: {others}."];

        bool HasShard(SlotCensus? taken) => taken is not null && (isDiscarded || taken.Shards.Any(shard => shard.Holdings.Key == key));
    }

    /// <summary>Retires a shard of which no replica is left. Returns false if no node has confirmed that.</summary>
    public async Task<bool> DiscardAsync(ShardRoute route, Instant deadline)
    {
        // Only nodes publish descriptors, and each node that is asked publishes the same one.
        await calls.CallAllAsync(cluster.Nodes.Keys.Where(cluster.IsAlive), route.Shard, new DiscardShard(), AdminClient.CallTimeout);
        return await Polling.UntilAsync(() => cluster.IsRetired(new ShardKey(route.Shard, route.Group.Value)), deadline, Interval);
    }

    /// <summary>Waits until the repair has ended, or needs an operator. Begins the repair if no recovery has done so.</summary>
    /// <param name="route">The shard that was recovered or discarded.</param>
    /// <param name="deadline">The time of the last attempt.</param>
    /// <returns>The last census; null if the repair is still under way.</returns>
    public async Task<SlotCensus?> FinishAsync(ShardRoute route, Instant deadline)
    {
        return await Polling.UntilAsync(AttemptAsync, static census => census is not null, deadline, Interval);

        async Task<SlotCensus?> AttemptAsync()
        {
            if (await SlotCensus.TakeAsync(cluster, calls, gossip) is not { Repair: var repair } census)
            {
                return null;
            }

            if (!repair.HasWork)
            {
                return repair.Leaderless.Any(shard => shard.Group == route.Group) ? null : census;
            }

            var first = census.Shards.FirstOrDefault(
                static shard => shard.Holdings is { Source: HoldingsSource.Leader, State: not ShardState.Retired });
            if (!repair.IsUnderWay && first is not null)
            {
                await calls.CallAsync(first.Node, first.Holdings.Key.Shard, new BeginRepair(), AdminClient.CallTimeout);
            }

            return null;
        }
    }
}

/// <summary>Asks a shard's leader to begin a repair of the slots, in which all other leaders then take part.</summary>
internal sealed record BeginRepair : AdminRequest
{
    /// <inheritdoc/>
    public override int Level => FormatLevel.SlotRepair;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync(static (replica, _) =>
        replica.Ownership.IsRolledBack || replica.Moves.Propose(new ShardLogEntry.BeginRecovery())
            ? new(ChangeCode.UnderWay)
            : AdminReply.LeaderNotReady);
}

/// <summary>Asks a node to publish the retirement of a shard that has no replica left to do so.</summary>
internal sealed record DiscardShard : AdminRequest
{
    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Node;

    /// <inheritdoc/>
    public override int Level => FormatLevel.SlotRepair;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context)
    {
        var gossip = context.Services.Gossip;
        var route = context.Cluster.Table.Of(context.Shard);
        if (route is not null && gossip.View.Find(new ShardKey(route.Shard, route.Group.Value)) is { } last)
        {
            // The term outranks all that the shard may have published unseen. The versions of the users stay, so that another shard
            // takes over the newest users.
            gossip.PublishFor(new ShardDescriptor
            {
                Key = last.Key,
                Version = new DescriptorVersion(last.Version.Term + DescriptorVersion.RecoveryTerms, Index: 0),
                State = ShardState.Retired,
                FormatLevel = last.FormatLevel,
                RingVersion = last.RingVersion,
                AccessVersions = last.AccessVersions,
            });
        }

        return Task.FromResult(new AdminReply(ChangeCode.Done));
    }
}
