using Flotilla.Node.Gateways;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks a shard's leader to raise the format level of its log to <paramref name="Target"/>.</summary>
internal sealed record RaiseLevel(int Target) : AdminRequest
{
    /// <inheritdoc/>
    public override int Level => Target;

    /// <summary>The command <c>upgrade finish</c>: raises every shard to the newest level that all processes can read.</summary>
    public static async Task<ChangeAnswer> FinishUpgradeAsync(ClusterStatusSource status, ShardFanOut shards, TimeSpan timeout)
    {
        // A process that has just started may not be connected yet.
        var upgrade = await Polling.UntilAsync(
            () => Task.FromResult(status.Now.Upgrade),
            static upgrade => upgrade is not { IsFinished: false, InTheWay.Count: > 0 },
            Instant.Min(NodeClock.After(timeout), NodeClock.After(AdminClient.RefusalTimeout)),
            PollInterval.Every(50));
        return upgrade is { IsFinished: false, InTheWay.Count: > 0 }
            ? new ChangeAnswer(ChangeCode.Refused, [], $"The upgrade can't be finished yet: {string.Join("; ", upgrade.InTheWay)}.")
            : await shards.FollowAsync(ShardChoice.All, timeout, new RaiseLevel(upgrade?.Newest ?? FormatLevel.First));
    }

    /// <inheritdoc/>
    public override AdminReply RefusalForOldLeader(NodeId leader, Release release) =>
        new(ChangeCode.Unreachable, $"its leader {leader} {release.RefusalAt(Target)}");

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context)
    {
        return context.ReplyOnLoopAsync((replica, clock) => replica.RaiseLevel(Target, CanRead, clock) switch
        {
            ChangeOutcome.AlreadyDone => new(ChangeCode.Done, $"its format level is {replica.Raft.Level}"),
            ChangeOutcome.Accepted => new(ChangeCode.UnderWay, $"its format level becomes {Target}"),
            ChangeOutcome.CannotRead => new(
                ChangeCode.Unreachable,
                $"{string.Join(", ", replica.Raft.WhoCannotRead(Target, CanRead))} can't be reached, or can't read format level {Target}"),
            var other => MemberReply.NotAccepted(other, replica),
        });

        bool CanRead(NodeId node) => context.Services.Transport.LivingProcess(node)?.Release.Reads(Target) == true;
    }
}
