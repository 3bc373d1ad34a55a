using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Shards.Hosting;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks a node what each of its replicas has of the slots, for a <see cref="SlotCensus"/>. It changes nothing.</summary>
/// <remarks>
/// A replica answers once it has applied all that it knew to be committed. A leader reads linearizably: a majority must also answer a
/// heartbeat that was sent after the call. A leader without that answer counts as an ordinary replica.
/// </remarks>
internal sealed record SurveySlots : AdminRequest
{
    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Node;

    /// <inheritdoc/>
    public override int Level => FormatLevel.SlotRepair;

    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context)
    {
        var replicas = context.Services.Replicas.Host.Replicas;
        var holdings = await Task.WhenAll(replicas.Select(hosted => ReadAsync(hosted, context.Timeout / 2)));
        return new HoldingsReply([.. holdings.OfType<SlotHoldings>()]);
    }

    // Null for a replica that takes no part in its shard.
    private static async Task<SlotHoldings?> ReadAsync(HostedReplica hosted, TimeSpan timeout)
    {
        var deadline = NodeClock.After(timeout);
        var notReady = new SlotHoldings(
            new ShardKey(hosted.Genesis.Shard, hosted.Genesis.Group.Value), HoldingsSource.NotReady, ShardState.Active, SlotEpochs.Empty);
        if (await hosted.RunOnLoopAsync<Read?>(Read.Begin, otherwise: null, timeout) is not { } read)
        {
            return notReady;
        }

        if (!read.TakesPart)
        {
            return null;
        }

        await Polling.UntilAsync(
            () => hosted.RunOnLoopAsync((replica, _) => read.IsOver(replica), otherwise: true, timeout),
            static isOverOrTimedOut => isOverOrTimedOut,
            deadline,
            PollInterval.Every(5));
        return await hosted.RunOnLoopAsync((replica, _) => read.Result(replica), otherwise: null, timeout) ?? notReady;
    }

    /// <summary>A read of a replica. <paramref name="HeartbeatRound"/> is null if the replica did not lead when the read began.</summary>
    private sealed record Read(bool TakesPart, Term Term, LogIndex CommitIndex, ulong? HeartbeatRound)
    {
        public static Read Begin(Replica replica, ClockReading clock)
        {
            var raft = replica.Raft;
            var leads = raft is { MayRecover: true, Role: Role.Leader };
            return new Read(raft.MayRecover, raft.Term, raft.CommitIndex, leads ? raft.BeginRound(clock.Now) : null);
        }

        public bool IsOver(Replica replica) => replica.LastApplied >= CommitIndex && (HeartbeatRound is null || IsLinearizable(replica));

        public SlotHoldings? Result(Replica replica) => replica.LastApplied >= CommitIndex
            ? replica.Moves.Holdings(IsLinearizable(replica) ? HoldingsSource.Leader : HoldingsSource.Survivor)
            : null;

        private bool IsLinearizable(Replica replica) =>
            HeartbeatRound is { } round && replica.Raft.Term == Term && replica.LastTerm == Term && replica.Raft.IsConfirmed(round);
    }
}

/// <summary>The reply to <see cref="SurveySlots"/>.</summary>
/// <param name="Replicas">The holdings of the node's replicas.</param>
internal sealed record HoldingsReply(IReadOnlyList<SlotHoldings> Replicas) : AdminReply(ChangeCode.Done);
