using System.Collections.Concurrent;
using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Carries out operators' commands from any process. It finds each shard's leader, asks it, and repeats the request until the
/// change is done. All requests are idempotent, so after a lost answer or a change of leader it simply asks again.
/// </summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="transport">The streams to the leaders.</param>
/// <param name="views">What users see of the cluster.</param>
/// <param name="here">Executes changes at replicas of this process; null for a router.</param>
internal sealed class ClusterChanges(ClusterState cluster, PeerTransport transport, ClusterViews views, ChangeServer? here)
    : IClusterChanges
{
    /// <summary>How many shards are changed at the same time. There are few, because each new replica copies a shard.</summary>
    private const int AtOnce = 4;

    private const double PollMs = 50;
    private const double MaxPollMs = 500;

    /// <summary>A switch takes some hundreds of milliseconds, and the operator should learn its end at once.</summary>
    private const double SwitchPollMs = 50;

    /// <summary>How long to repeat a request that is refused for a reason that may pass, in milliseconds.</summary>
    private const double RefusalPatienceMs = 2_000;

    private readonly Recovery _recovery = new(cluster, transport, here);
    private readonly ShardCreation _creation = new(cluster, transport, here);
    private static readonly TimeSpan AnswerPatience = TimeSpan.FromSeconds(1);

    /// <inheritdoc/>
    public async Task<ChangeAnswer> FinishUpgradeAsync(TimeSpan patience)
    {
        // A process that has just started may not be connected yet.
        var waitUntil = NodeClock.Now.PlusMs(Math.Min(patience.TotalMilliseconds, RefusalPatienceMs));
        var upgrade = views.Now.Upgrade;
        while (upgrade is { IsFinished: false, InTheWay.Count: > 0 } && NodeClock.Now < waitUntil)
        {
            await PauseAsync(Machine.Current.Delay(Timeout.Infinite), PollMs, waitUntil);
            upgrade = views.Now.Upgrade;
        }

        return upgrade is { IsFinished: false, InTheWay.Count: > 0 }
            ? new ChangeAnswer(ChangeCode.Refused, [], $"The upgrade can't be finished yet: {string.Join("; ", upgrade.InTheWay)}.")
            : await ForEachAsync(ShardChoice.All, patience, (route, deadline) => FollowAsync(
                route, new ShardChange(ChangeKind.RaiseLevel, default) { Level = upgrade?.Newest ?? FormatLevel.First }, deadline));
    }

    /// <inheritdoc/>
    public async Task<ChangeAnswer> AddNodeAsync(NodeId node, HostPort? address, ShardChoice shards, TimeSpan patience)
    {
        if (address is null && !cluster.Nodes.ContainsKey(node))
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"No node {node} is known: give its RPC address.");
        }

        var change = new ShardChange(ChangeKind.AddMember, node, address?.ToString());
        return await ForEachAsync(shards, patience, (route, deadline) => FollowAsync(route, change, deadline));
    }

    /// <inheritdoc/>
    public async Task<ChangeAnswer> RemoveNodeAsync(NodeId node, ShardChoice shards, TimeSpan patience, Incarnation directory = default)
    {
        var isKnown = cluster.Nodes.ContainsKey(node)
            || cluster.Table.Shards.Any(r => r.Members.Contains(node) || r.Members.Removed.Any(member => member.Id == node));
        if (!isKnown)
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"No node {node} is known, and no shard has it as a member.");
        }

        return await RemoveInRoundsAsync(node, shards, patience, directory, earlier: []);
    }

    // The last argument has the data directories that earlier rounds have removed.
    private async Task<ChangeAnswer> RemoveInRoundsAsync(
        NodeId node, ShardChoice shards, TimeSpan patience, Incarnation directory, Incarnation[] earlier)
    {
        var (began, removed) = (NodeClock.Now, new ConcurrentQueue<Incarnation>());
        var answer = await ForEachAsync(shards with { HostedOnly = false }, patience, async (route, deadline) =>
        {
            // The request names the data directory. If the node is added with a new directory meanwhile, that one stays.
            var (seen, detail) = await FollowAsync(
                route, new ShardChange(ChangeKind.Inspect, node), deadline, static asked => asked.Code == ChangeCode.UnderWay);
            if (seen.Code != ChangeCode.UnderWay)
            {
                return (seen, detail ?? $"{node} is no member");
            }

            if (earlier.Length > 0 && !seen.Incarnation.IsNone && !earlier.Any(one => one.IsNone || one == seen.Incarnation))
            {
                return (seen with { Code = ChangeCode.Done }, $"{node} is a member again, with another data directory");
            }

            removed.Enqueue(seen.Incarnation);
            return directory.IsNone || directory == seen.Incarnation
                ? await FollowAsync(route, new ShardChange(ChangeKind.RemoveMember, node, Incarnation: seen.Incarnation), deadline)
                : (seen with { Code = ChangeCode.MembershipIsTaken }, $"another data directory has the seat of {node}");
        });

        // Until the node has left all shards, one that lacks a replica may add it. So only a round that removes nothing ends the change.
        var left = TimeSpan.FromMilliseconds(Math.Max(0, patience.TotalMilliseconds - NodeClock.Now.MsSince(began)));
        return answer.Code == ChangeCode.Done && !removed.IsEmpty && shards.Only is null
            ? await RemoveInRoundsAsync(node, shards, left, directory, [.. earlier, .. removed])
            : answer;
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> TransferAsync(ShardId shard, NodeId node, TimeSpan patience) =>
        ForEachAsync(ShardChoice.One(shard), patience, async (route, deadline) =>
        {
            // If an answer is lost and no node is named, the next leader must not be asked: it would hand over again.
            bool MayHandOver(Asked asked) => asked.Code == ChangeCode.UnderWay || (node.IsNone && asked.IsUnclear);
            var (reply, detail) = await FollowAsync(route, new ShardChange(ChangeKind.Transfer, node), deadline, MayHandOver);
            if (!MayHandOver(reply))
            {
                return (reply, detail);
            }

            // The answer names the leader that was asked. If another one is heard of, the transfer has succeeded; otherwise it has failed.
            var before = reply.Leader;
            while (NodeClock.Now < deadline)
            {
                var info = route.Leader;
                if (!info.Leader.IsNone && (node.IsNone ? info.Leader != before : info.Leader == node))
                {
                    return (reply with { Code = ChangeCode.Done }, $"{info.Leader} leads");
                }

                await PauseAsync(info.Superseded, MaxPollMs, deadline);
                if (route.Leader.Leader == before && node != before)
                {
                    (reply, detail) = await AskAsync(route, new ShardChange(ChangeKind.Transfer, node));
                }
            }

            return (reply with { Code = ChangeCode.UnderWay }, detail);
        });

    /// <inheritdoc/>
    public Task<ChangeAnswer> SnapshotAsync(ShardChoice shards, TimeSpan patience) =>
        ForEachAsync(shards with { HostedOnly = false }, patience, async (route, deadline) =>
        {
            var (reply, detail) = await FollowAsync(
                route, new ShardChange(ChangeKind.Snapshot, default), deadline, static asked => asked.Code == ChangeCode.UnderWay);
            return reply.Code == ChangeCode.UnderWay
                ? await FollowAsync(route, new ShardChange(ChangeKind.Snapshot, default, Index: reply.Index), deadline)
                : (reply, detail);
        });

    /// <inheritdoc/>
    public Task<ChangeAnswer> RecoverAsync(ShardId shard, bool confirmed, TimeSpan patience, string? plan = null) =>
        ForEachAsync(ShardChoice.One(shard), patience, async (route, _) =>
        {
            var progress = await _recovery.RunAsync(route, confirmed, plan, patience);
            return (new Asked(progress.Code) { Plan = progress.Plan, IsUnclear = progress.IsInDoubt }, progress.Detail);
        });

    /// <inheritdoc/>
    public async Task<ChangeAnswer> SetModeAsync(ShardMode mode, IReadOnlyCollection<ShardId>? shards, bool force, TimeSpan patience)
    {
        var change = new ShardChange(ChangeKind.SetMode, default, Mode: mode, Force: force);
        Task<ChangeAnswer> SwitchAsync(ShardChoice choice) =>
            ForEachAsync(choice, patience, (route, deadline) => FollowAsync(route, change, deadline));
        if (shards is null)
        {
            return await SwitchAsync(ShardChoice.All);
        }

        // If the list has a mistake, no shard is switched.
        if (cluster.Table.Shards.Count > 0 && shards.Where(shard => cluster.Table.Of(shard) is null).ToArray() is [var unknown, ..])
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {unknown}.");
        }

        var answers = await Task.WhenAll(shards.Distinct().Select(shard => SwitchAsync(ShardChoice.One(shard))));
        var refused = answers.FirstOrDefault(static a => a.Code is not (ChangeCode.Done or ChangeCode.UnderWay));
        return new ChangeAnswer(
            refused?.Code ?? (answers.All(static a => a.Code == ChangeCode.Done) ? ChangeCode.Done : ChangeCode.UnderWay),
            [.. answers.SelectMany(static a => a.Shards)],
            refused?.Detail);
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> SetRingAsync(int? version, bool? isPaused, TimeSpan patience)
    {
        var change = new ShardChange(ChangeKind.SetRing, default) { Ring = version ?? 0, IsPaused = isPaused };
        return ForEachAsync(ShardChoice.All, patience, async (route, deadline) =>
        {
            // The request to resume moves is sent only once, because another operator may pause them while this one waits for the slots.
            var (asked, detail) = await FollowAsync(
                route, change, deadline, static asked => asked.Index > LogIndex.Zero);
            return asked.Code == ChangeCode.UnderWay && asked.Index > LogIndex.Zero
                ? await FollowAsync(route, change with { IsPaused = null }, deadline)
                : (asked, detail);
        });
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> RenewVersionsAsync(uint above, TimeSpan patience)
    {
        // Each shard gets an id of its own, since a shard adopts the renewal of another one with slots from there.
        var id = (ulong)Machine.Current.Random.NextInt64(1, long.MaxValue);
        return ForEachAsync(ShardChoice.All, patience, (route, deadline) => FollowAsync(
            route,
            new ShardChange(ChangeKind.RenewVersions, default, Index: new LogIndex(id + (uint)route.Shard.Value)) { Above = above },
            deadline));
    }

    /// <inheritdoc/>
    public Task<ShardAnswer> AddShardAsync(ShardId shard, HostPort? address) => _creation.AddAsync(shard, address);

    /// <inheritdoc/>
    public async Task<ShardAnswer> RemoveShardAsync(ShardId shard, TimeSpan patience)
    {
        if (cluster.Table.Of(shard) is not { } route)
        {
            return cluster.IsRetired(shard)
                ? new ShardAnswer(ChangeCode.Done, shard, "retired", default, $"shard {shard} is retired")
                : new ShardAnswer(ChangeCode.Unknown, shard, null, default, $"There is no shard {shard}.");
        }

        var (asked, detail) = await FollowAsync(
            route,
            new ShardChange(ChangeKind.RetireShard, default),
            NodeClock.Now.PlusMs(patience.TotalMilliseconds),
            static a => a.Code == ChangeCode.UnderWay);
        return asked.Code is ChangeCode.UnderWay or ChangeCode.Done
            ? new ShardAnswer(ChangeCode.Done, shard, asked.Code == ChangeCode.Done ? "retired" : "leaving", default, detail)
            : new ShardAnswer(asked.Code, shard, null, default, $"Shard {shard}: {detail ?? asked.Code.ToString()}.")
            {
                IsInDoubt = asked.IsInDoubt,
            };
    }

    /// <summary>Asks a shard's leader, once, to end a register epoch and begin a new one.</summary>
    public Task RenewEpochAsync(ShardId shard, RegisterEpoch epoch) =>
        cluster.Table.Of(shard) is { } route
            ? AskAsync(route, new ShardChange(ChangeKind.RenewEpoch, default, Index: new LogIndex(epoch.Value)))
            : Task.CompletedTask;

    private async Task<ChangeAnswer> ForEachAsync(
        ShardChoice choice,
        TimeSpan patience,
        Func<ShardRoute, Instant, Task<(Asked Asked, string? Detail)>> what)
    {
        var table = cluster.Table;
        ShardRoute[] routes = choice.Only is { } one ? [.. table.Shards.Where(r => r.Shard == one)]
            : choice.HostedOnly && table.Shards.Any(static r => r.Local is not null)
                ? [.. table.Shards.Where(static r => r.Local is not null)]
            : [.. table.Shards];
        if (routes.Length == 0)
        {
            return choice.Only is { } missing
                ? new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {missing}.")
                : new ChangeAnswer(ChangeCode.NotReady, [], "This process has not learned yet which shards there are.");
        }

        var deadline = NodeClock.Now.PlusMs(patience.TotalMilliseconds);
        var progress = new ShardProgress[routes.Length];
        var taken = -1;
        await Task.WhenAll(Enumerable.Range(0, AtOnce).Select(_ => Machine.Current.Pool.Run(async () =>
        {
            for (int i; (i = Interlocked.Increment(ref taken)) < routes.Length;)
            {
                var (asked, detail) = await what(routes[i], deadline);
                progress[i] = new ShardProgress(routes[i].Shard, asked.Code, detail) { Plan = asked.Plan, IsInDoubt = asked.IsInDoubt };
            }
        })));

        if (choice.Only is null && progress.Any(static p => p.Code != ChangeCode.OtherShard))
        {
            // A change of all shards skips the shards that a process for one shard can't join.
            progress = [.. progress.Where(static p => p.Code != ChangeCode.OtherShard)];
        }

        var refused = progress.FirstOrDefault(static p => p.Code is not (ChangeCode.Done or ChangeCode.UnderWay));
        return refused is not null
            ? new ChangeAnswer(refused.Code, progress, $"Shard {refused.Shard}: {refused.Detail ?? refused.Code.ToString()}.")
            : new ChangeAnswer(progress.All(static p => p.Code == ChangeCode.Done) ? ChangeCode.Done : ChangeCode.UnderWay, progress, null);
    }

    /// <summary>
    /// Repeats a request to the shard's leader until the change is done or refused for good, <paramref name="enough"/> returns
    /// true, or the deadline passes.
    /// </summary>
    private async Task<(Asked Asked, string? Detail)> FollowAsync(
        ShardRoute route,
        ShardChange change,
        Instant deadline,
        Func<Asked, bool>? enough = null)
    {
        var pollMs = PollMs;
        Instant? refusedSince = null;
        var mayHaveBegun = false;
        while (true)
        {
            var info = route.Leader;
            var (asked, detail) = await AskAsync(route, change);
            var now = NodeClock.Now;
            mayHaveBegun |= MayHaveBegun(change.Kind, asked);
            switch (asked.Code)
            {
                case ChangeCode.UnderWay or ChangeCode.NotLeader or ChangeCode.NotReady:
                    refusedSince = null;
                    break;
                case ChangeCode.Busy or ChangeCode.Unreachable or ChangeCode.WouldStop:
                    refusedSince ??= now;
                    break;
                default:
                    return (asked, detail);
            }

            if (enough?.Invoke(asked) == true
                || now >= deadline
                || (refusedSince is { } since && now.MsSince(since) >= RefusalPatienceMs))
            {
                var isOpen = asked.Code is ChangeCode.NotLeader or ChangeCode.NotReady;
                return (asked with { IsUnclear = isOpen && mayHaveBegun }, detail ?? (asked.Code == ChangeCode.NotLeader
                    ? $"no leader of it could be asked; its voters are {string.Join(", ", route.Voters)}"
                    : null));
            }

            // A new leader is asked at once. Otherwise the pauses become longer.
            var news = asked.Code == ChangeCode.NotLeader ? info.Superseded : Machine.Current.Delay(Timeout.Infinite);
            await PauseAsync(news, pollMs, deadline);
            pollMs = Math.Min(pollMs * 1.5, change.Kind == ChangeKind.SetMode ? SwitchPollMs : MaxPollMs);
        }
    }

    private static bool MayHaveBegun(ChangeKind kind, Asked asked) => (kind, asked.Code) switch
    {
        (ChangeKind.Inspect, _) => false,
        (ChangeKind.RetireShard, ChangeCode.NotReady) => true, // The leader also answers so while its entry is not committed.
        _ => asked.Code == ChangeCode.UnderWay || asked.IsUnclear,
    };

    /// <summary>Asks the shard's leader, once.</summary>
    internal async Task<(Asked Asked, string? Detail)> AskAsync(ShardRoute route, ShardChange change)
    {
        var leader = route.Leader.Leader;
        if (leader == cluster.Self && here is not null && route.Hosted is { } local)
        {
            var (reply, words) = await here.AskAsync(local, change, AnswerPatience);
            return (
                new Asked(reply.Code, reply.Incarnation, reply.Index, leader, reply.AccessVersion)
                {
                    IsUnclear = reply.Code == ChangeCode.NotLeader && words is not null,
                },
                words);
        }

        if (transport.LinkOf(leader)?.Session is not { } session)
        {
            return (
                new Asked(ChangeCode.NotLeader),
                leader.IsNone
                    ? cluster.WithMissing("it has no leader at this moment", route)
                    : $"its leader {leader} can't be reached from here");
        }

        if (change.Kind == ChangeKind.RaiseLevel && !session.Remote.Release.Reads(change.Level))
        {
            // The leader's release may not even know this request.
            return (
                new Asked(ChangeCode.Unreachable),
                $"its leader {leader} {session.Remote.Release.RefusalAt(change.Level)}");
        }

        if (change.Kind == ChangeKind.SetRing && !session.Remote.Release.Reads(FormatLevel.Ring))
        {
            return (
                new Asked(ChangeCode.Refused),
                $"its leader {leader} runs release {session.Remote.Release.Name}, "
                + "which knows one ring only: finish the upgrade first (flotilla upgrade)");
        }

        if (change.Kind is ChangeKind.SetAccess or ChangeKind.ConfirmAccess && !session.Remote.Release.Reads(FormatLevel.Access))
        {
            return (
                new Asked(ChangeCode.NeedsUpgrade),
                $"its leader {leader} runs release {session.Remote.Release.Name}, "
                + "which knows no users: finish the upgrade first (flotilla upgrade)");
        }

        if (change.Kind == ChangeKind.RenewVersions && !session.Remote.Release.Reads(FormatLevel.Renewal))
        {
            return (new Asked(ChangeCode.NeedsUpgrade), $"its leader {leader} runs release {session.Remote.Release.Name}");
        }

        var call = new AwaitedReply(route, anyReplica: false, NodeClock.Now.PlusMs(AnswerPatience.TotalMilliseconds));
        var request = CallRequest.ChangeOf(0, route.Shard, (int)AnswerPatience.TotalMilliseconds, change);
        var (outcome, answered) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered && answered.Change is { } said
            ? (
                new Asked(said.Code, said.Incarnation, said.Index, leader, said.AccessVersion)
                {
                    IsUnclear = said.Code == ChangeCode.NotLeader && answered.Detail is not null,
                },
                answered.Detail)
            : (
                new Asked(ChangeCode.NotLeader, Leader: leader) { IsUnclear = outcome != ForwardOutcome.NotSent },
                outcome == ForwardOutcome.Answered ? null : $"its leader {leader} did not answer");
    }

    private static async Task PauseAsync(Task news, double ms, Instant deadline)
    {
        var remaining = Math.Min(ms, deadline.MsSince(NodeClock.Now));
        if (remaining > 0)
        {
            await news
                .Within(TimeSpan.FromMilliseconds(Math.Ceiling(remaining))).Quietly();
        }
    }

    /// <summary>The answer of a leader, and its name.</summary>
    internal sealed record Asked(
        ChangeCode Code, Incarnation Incarnation = default, LogIndex Index = default, NodeId Leader = default, ulong AccessVersion = 0)
    {
        /// <summary>The request was sent, and may have been executed, although the answer says otherwise or is missing.</summary>
        public bool IsUnclear { get; init; }

        /// <inheritdoc cref="ShardProgress.IsInDoubt"/>
        public bool IsInDoubt => IsUnclear && Code is not (ChangeCode.Done or ChangeCode.UnderWay);

        /// <summary>See <see cref="ShardProgress.Plan"/>.</summary>
        public string? Plan { get; init; }
    }
}
