using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The command <c>mode</c>: asks a shard's leader to switch to another replication mode.</summary>
/// <param name="Mode">The mode.</param>
/// <param name="Force">Leave mode async without the voters that do not answer, and lose the writes that only they hold.</param>
internal sealed record SetMode(ShardMode Mode, bool Force) : AdminRequest
{
    /// <summary>A switch takes a few hundred milliseconds, and its end should show at once.</summary>
    public override PollInterval PollInterval => PollInterval.Every(50);

    private string Name => ClusterState.NameOf(Mode);

    /// <summary>Switches the listed shards, or all shards if the list is null.</summary>
    public async Task<ChangeAnswer> RunAsync(
        ClusterState cluster, ShardFanOut shards, IReadOnlyCollection<ShardId>? shardIds, TimeSpan timeout)
    {
        if (Mode is ShardMode.Quorum or ShardMode.Async && cluster.Quotas().All.Count > 0)
        {
            return new ChangeAnswer(ChangeCode.Refused, [], $"Nothing was changed: {QuotasForbidMode()}.");
        }

        if (shardIds is null)
        {
            return await shards.FollowAsync(ShardChoice.All, timeout, this);
        }

        // If the list has a mistake, no shard is switched.
        var unknownShards = shardIds.Where(shard => cluster.Table.Of(shard) is null);
        if (cluster.Table.Shards.Count > 0 && unknownShards.ToArray() is [var unknown, ..])
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {unknown}.");
        }

        var answers = await Task.WhenAll(shardIds.Distinct().Select(shard => shards.FollowAsync(ShardChoice.One(shard), timeout, this)));
        ShardProgress[] progress = [.. answers.SelectMany(static answer => answer.Shards)];
        return answers.FirstOrDefault(static answer => answer.Code is not (ChangeCode.Done or ChangeCode.UnderWay)) is { } refused
            ? refused with { Shards = progress }
            : ShardFanOut.Combine(progress);
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, clock) =>
    {
        // A joining shard would take the other shards' mode again, and keep it after they have switched.
        if (Mode == ShardMode.Raft && replica.Ownership.State == ShardState.Joining
            && ShardLife.ModeToTake(context.Services.Gossip.View) is not null)
        {
            return new(ChangeCode.UnderWay, "it is still joining, and until then it has the mode of the other shards");
        }

        return replica.Ownership.Allows(Mode) ? Switch(replica, clock) : new(ChangeCode.Refused, QuotasForbidMode());
    });

    private string QuotasForbidMode() =>
        $"there are quotas, which could not count the writes of mode {Name}. Remove them first (flotilla quota list)";

    private AdminReply Switch(Replica replica, ClockReading clock)
    {
        var (state, phase, missing) = replica.Registers.SwitchMode(Mode, Force, clock);
        var missingNames = string.Join(", ", missing);
        switch (state)
        {
            case SwitchState.Done when WriteRefusal(replica, clock.Now) is { } reason:
                return new(ChangeCode.UnderWay, reason);
            case SwitchState.Done:
                var loss = $"; {missingNames} could not be read when the shard left async, so writes stored only there are lost";
                return new(ChangeCode.Done, Describe(replica) + (missing.Count > 0 ? loss : ""));
            case SwitchState.HeldUp when missing.Any(replica.Capacity.Memory.Overfull.Contains):
                return new(
                    ChangeCode.UnderWay,
                    $"waiting for {missingNames}, which has no memory for what was written elsewhere while it was partitioned; "
                    + "until then it stays in async. Delete records, or start that node with more memory (--memory)");
            case SwitchState.HeldUp:
                return new(
                    ChangeCode.UnderWay,
                    $"waiting for {missingNames}, which may hold writes that no other node has; "
                    + "until then it stays in async (--force does not wait)");
            case SwitchState.UnderWay when phase is EpochPhase.Closed:
                return new(ChangeCode.UnderWay, $"it switches to {Name}");
            case SwitchState.UnderWay:
                var without = missing.Count > 0 ? $", without {missingNames}" : "";
                return new(ChangeCode.UnderWay, $"it switches to {Name}: {phase.ToString().ToLowerInvariant()}{without}");
            default:
                return AdminReply.LeaderNotReady;
        }
    }

    private string Describe(Replica replica) => Mode switch
    {
        ShardMode.Chain => $"its mode is {Name}: {string.Join(" → ", replica.Modes.Chain)}",
        ShardMode.Sync => $"its mode is {Name}; in sync: {string.Join(", ", replica.Modes.InSync)}",
        _ => $"its mode is {Name}",
    };

    /// <summary>
    /// In the modes sync and chain: why the shard accepts no writes yet; null if it does. A switch is done only once writes are
    /// accepted. The leader of an idle shard has not heard from its members for a long time, so this method sends them a heartbeat.
    /// </summary>
    private string? WriteRefusal(Replica replica, Instant now)
    {
        if (replica.Modes.InSync.Count > 0 && replica.Raft.IsQuiet)
        {
            replica.Raft.BeginRound(now);
        }

        if (replica.Modes.HeldUpBy(now) is { IsNone: false } silent)
        {
            return $"its mode is {Name}, and writes are refused: {silent} does not answer, and must have every write. "
                + "Writes resume once it answers, or is taken out of the in-sync set (--heal-after)";
        }

        return replica.Modes.IsInDoubt(now) ? $"its mode is {Name}, and its leader asks whether all replicas answer" : null;
    }
}
