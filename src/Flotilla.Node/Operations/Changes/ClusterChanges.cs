using System.Collections.Concurrent;
using Flotilla.Contracts;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.State.Quotas;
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
/// <param name="comparisons">Brings the routing table up to date.</param>
/// <param name="statusSource">What users see of the cluster.</param>
/// <param name="access">The document that says which nodes are admitted, and whether placement is paused.</param>
/// <param name="here">Executes changes at replicas of this process; null for a router.</param>
internal sealed class ClusterChanges(
    ClusterState cluster, PeerTransport transport, Comparisons comparisons, ClusterStatusSource statusSource, IAccess access,
    ChangeServer? here)
    : IClusterChanges
{
    /// <summary>How many shards are changed at the same time. The number is low, because each new replica copies a shard.</summary>
    private const int AtOnce = 4;

    private const double PollMs = 50;
    private const double MaxPollMs = 500;

    /// <summary>The poll interval for a mode switch. A switch takes a few hundred milliseconds, and its end should show at once.</summary>
    private const double SwitchPollMs = 50;

    /// <summary>How long to retry a request that is refused for a transient reason, in milliseconds.</summary>
    private const double RefusalTimeoutMs = 2_000;

    private static readonly TimeSpan AdmissionTimeout = TimeSpan.FromSeconds(1);

    private readonly Recovery _recovery = new(cluster, transport, here);
    private readonly ShardCreation _creation = new(cluster, transport, comparisons, statusSource.Survey, here);
    private readonly ChangeSender _sender = new(cluster, transport, here);
    private readonly UserChanges _document = new(access);
    private readonly RemovalPreview _preview = new(cluster, statusSource.Survey, statusSource.IsRouter);

    /// <inheritdoc/>
    public async Task<ChangeAnswer> FinishUpgradeAsync(TimeSpan timeout)
    {
        // A process that has just started may not be connected yet.
        var waitUntil = NodeClock.Now.PlusMs(Math.Min(timeout.TotalMilliseconds, RefusalTimeoutMs));
        var upgrade = statusSource.Now.Upgrade;
        while (upgrade is { IsFinished: false, InTheWay.Count: > 0 } && NodeClock.Now < waitUntil)
        {
            await PauseAsync(Machine.Current.Delay(Timeout.Infinite), PollMs, waitUntil);
            upgrade = statusSource.Now.Upgrade;
        }

        return upgrade is { IsFinished: false, InTheWay.Count: > 0 }
            ? new ChangeAnswer(ChangeCode.Refused, [], $"The upgrade can't be finished yet: {string.Join("; ", upgrade.InTheWay)}.")
            : await ForEachAsync(ShardChoice.All, timeout, (route, deadline) => FollowAsync(
                route, new ShardChange(ChangeKind.RaiseLevel, default) { Level = upgrade?.Newest ?? FormatLevel.First }, deadline));
    }

    /// <inheritdoc/>
    public async Task<ChangeAnswer> AddNodeAsync(NodeId node, HostPort? address, ShardChoice shards, TimeSpan timeout)
    {
        if (address is null && !cluster.Nodes.ContainsKey(node))
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"No node {node} is known: give its RPC address.");
        }

        var mayAdmit = shards.Only is null && cluster.Level >= FormatLevel.Placement;
        var change = new ShardChange(mayAdmit ? ChangeKind.AdmitNode : ChangeKind.AddMember, node, address?.ToString());
        var choice = mayAdmit && cluster.PlacesReplicasAt(node) ? ShardChoice.All : shards;
        var end = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var answer = await ForEachAsync(choice, timeout, (route, deadline) => FollowAsync(route, change, deadline));
        if (answer.Code != ChangeCode.Done || !mayAdmit || !cluster.PlacesReplicasAt(node))
        {
            return answer;
        }

        var admitted = cluster.ChecksPermissions ? await _document.AdmitAsync(node.Value, AdmissionTimeout) : answer;
        return (admitted.Code == ChangeCode.Done ? await FillsShardsAsync(node, end) : admitted) with { IsAdmitted = true };
    }

    // Waits until the node is a voter of each shard that lacks a replica, because the operator may remove another node next.
    private async Task<ChangeAnswer> FillsShardsAsync(NodeId node, Instant end)
    {
        while (true)
        {
            ShardProgress[] lacking =
            [
                .. from route in cluster.Table.Shards
                   where route.Voters.Count < statusSource.Survey.Replicas && !route.Voters.Contains(node)
                   select new ShardProgress(route.Shard, ChangeCode.UnderWay, "it lacks a copy, and waits for one"),
            ];
            if (lacking is [] || NodeClock.Now >= end)
            {
                return new ChangeAnswer(lacking is [] ? ChangeCode.Done : ChangeCode.UnderWay, lacking, null);
            }

            await Machine.Current.Delay((int)PollMs);
        }
    }

    /// <inheritdoc/>
    public async Task<ChangeAnswer> RemoveNodeAsync(
        NodeId node, ShardChoice shards, TimeSpan timeout, Incarnation directory = default, bool atOnce = false)
    {
        if (_preview.RefusalIfUnknown(node) is { } unknown)
        {
            return unknown;
        }

        var warnings = _preview.WarningsFor(node, shards, atOnce);
        var change = new ShardChange(
            ChangeKind.RemoveMember, node, Incarnation: directory, Force: atOnce && cluster.Level >= FormatLevel.Placement);
        var answer = await RemoveInRoundsAsync(change, shards, timeout, earlier: []);
        var isUnnoted = answer.Code == ChangeCode.Done && shards.Only is null && directory.IsNone
            && cluster.Level >= FormatLevel.Placement && cluster.ZoneOf(node) is not null
            && !cluster.Table.Shards.Any(r => r.Members.Contains(node) || r.Members.Removed.Any(member => member.Id == node));
        var note = change with { Incarnation = cluster.DirectoryOf(node) };
        if (isUnnoted)
        {
            answer = await ForEachAsync(ShardChoice.All, timeout, (route, deadline) => FollowAsync(route, note, deadline));
        }

        return answer with { Warnings = warnings };
    }

    /// <inheritdoc/>
    public ChangeAnswer PlanRemoval(NodeId node, ShardChoice shards, bool atOnce) => _preview.Plan(node, shards, atOnce);

    // The last argument has the data directories that earlier rounds have removed.
    private async Task<ChangeAnswer> RemoveInRoundsAsync(ShardChange change, ShardChoice shards, TimeSpan timeout, Incarnation[] earlier)
    {
        var node = change.Node;
        var directory = change.Incarnation;
        var (began, removed) = (NodeClock.Now, new ConcurrentQueue<Incarnation>());
        var answer = await ForEachAsync(shards with { HostedOnly = false }, timeout, async (route, deadline) =>
        {
            // The request names the data directory. If the node is added with a new directory meanwhile, that one stays.
            var (seen, detail) = await FollowAsync(
                route, new ShardChange(ChangeKind.Inspect, node), deadline, static response => response.Code == ChangeCode.UnderWay);
            if (seen.Code != ChangeCode.UnderWay)
            {
                return (seen, detail ?? $"{node} is not a member");
            }

            if (earlier.Length > 0 && !seen.Incarnation.IsNone && !earlier.Any(one => one.IsNone || one == seen.Incarnation))
            {
                return (seen with { Code = ChangeCode.Done }, $"{node} is a member again, with another data directory");
            }

            // While its removal is committed, a leader no longer knows the member's directory.
            seen = seen.Incarnation.IsNone && earlier is [var first, ..] ? seen with { Incarnation = first } : seen;
            removed.Enqueue(seen.Incarnation);

            // A swap takes long, and all shards must learn soon that the node leaves. So only the later rounds wait.
            return directory.IsNone || directory == seen.Incarnation
                ? await FollowAsync(
                    route,
                    change with { Incarnation = seen.Incarnation },
                    deadline,
                    response => earlier.Length == 0 && response.Code == ChangeCode.UnderWay)
                : (seen with { Code = ChangeCode.MembershipIsTaken }, $"{node} is a member with another data directory");
        });

        // Until the node has left all shards, one that lacks a replica may add it. So only a round that removes nothing ends the change.
        var left = TimeSpan.FromMilliseconds(Math.Max(0, timeout.TotalMilliseconds - NodeClock.Now.MsSince(began)));
        var goesOn = answer.Code == ChangeCode.Done
            ? !removed.IsEmpty && shards.Only is null
            : answer.Code == ChangeCode.UnderWay && earlier.Length == 0 && left > TimeSpan.Zero;
        return goesOn ? await RemoveInRoundsAsync(change, shards, left, [.. earlier, .. removed]) : answer;
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> TransferAsync(ShardId shard, NodeId node, TimeSpan timeout) =>
        ForEachAsync(ShardChoice.One(shard), timeout, async (route, deadline) =>
        {
            // If an answer is lost and no node is named, the next leader must not be asked: it would hand over again.
            bool MayHandOver(ChangeResponse response) => response.Code == ChangeCode.UnderWay || (node.IsNone && response.IsUnclear);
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
                    (reply, detail) = await _sender.RequestAsync(route, new ShardChange(ChangeKind.Transfer, node));
                }
            }

            return (reply with { Code = ChangeCode.UnderWay }, detail);
        });

    /// <inheritdoc/>
    public Task<ChangeAnswer> SnapshotAsync(ShardChoice shards, TimeSpan timeout) =>
        ForEachAsync(shards with { HostedOnly = false }, timeout, async (route, deadline) =>
        {
            var (reply, detail) = await FollowAsync(
                route, new ShardChange(ChangeKind.Snapshot, default), deadline, static response => response.Code == ChangeCode.UnderWay);
            return reply.Code == ChangeCode.UnderWay
                ? await FollowAsync(route, new ShardChange(ChangeKind.Snapshot, default, Index: reply.Index), deadline)
                : (reply, detail);
        });

    /// <inheritdoc/>
    public Task<ChangeAnswer> RecoverAsync(ShardId shard, bool confirmed, TimeSpan timeout, string? plan = null) =>
        ForEachAsync(ShardChoice.One(shard), timeout, async (route, _) =>
        {
            var progress = await _recovery.RunAsync(route, confirmed, plan, timeout);
            return (new ChangeResponse(progress.Code) { Plan = progress.Plan, IsUnclear = progress.IsInDoubt }, progress.Detail);
        });

    /// <inheritdoc/>
    public async Task<ChangeAnswer> SetModeAsync(ShardMode mode, IReadOnlyCollection<ShardId>? shards, bool force, TimeSpan timeout)
    {
        if (mode is ShardMode.Quorum or ShardMode.Async && cluster.Quotas().All.Count > 0)
        {
            return new ChangeAnswer(ChangeCode.Refused, [], $"Nothing was changed: {QuotaChange.ForbidsMode(mode)}.");
        }

        var change = new ShardChange(ChangeKind.SetMode, default, Mode: mode, Force: force);
        Task<ChangeAnswer> SwitchAsync(ShardChoice choice) =>
            ForEachAsync(choice, timeout, (route, deadline) => FollowAsync(route, change, deadline));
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
    public Task<ChangeAnswer> SetRingAsync(int? version, bool? isPaused, TimeSpan timeout)
    {
        var change = new ShardChange(ChangeKind.SetRing, default) { Ring = version ?? 0, IsPaused = isPaused };
        return ForEachAsync(ShardChoice.All, timeout, async (route, deadline) =>
        {
            // The request to resume moves is sent only once, because another operator may pause them while this one waits for the slots.
            var (response, detail) = await FollowAsync(
                route, change, deadline, static response => response.Index > LogIndex.Zero);
            return response.Code == ChangeCode.UnderWay && response.Index > LogIndex.Zero
                ? await FollowAsync(route, change with { IsPaused = null }, deadline)
                : (response, detail);
        });
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> PausePlacementAsync(bool isPaused, TimeSpan timeout) => cluster.Level < FormatLevel.Placement
        ? Task.FromResult(UserChanges.NeedsUpgrade("healing and balancing"))
        : _document.PausePlacementAsync(isPaused, timeout);

    /// <inheritdoc/>
    public async Task<ChangeAnswer> SetMaintenanceAsync(NodeId node, TimeSpan duration, TimeSpan timeout) =>
        cluster.Level < FormatLevel.NodeMaintenance
            ? UserChanges.NeedsUpgrade("the maintenance of one node")
            : _preview.RefusalIfUnknown(node) ?? await _document.SetMaintenanceAsync(node.Value, duration, timeout);

    /// <inheritdoc/>
    public async Task<ChangeAnswer> SetQuotaAsync(string prefix, Quota? quota, TimeSpan timeout)
    {
        var answer = QuotaChange.Refusal(cluster, quota) ?? await _document.SetQuotaAsync(prefix, quota, QuotaChange.Timeout);
        if (answer.Code != ChangeCode.Done)
        {
            return answer;
        }

        // A shard that bypasses its log has no quota to remove.
        var change = new ShardChange(ChangeKind.FollowQuotas, default, Index: new LogIndex(cluster.Quotas().Version));
        return await ForEachAsync(ShardChoice.All, timeout, async (route, deadline) => await FollowAsync(route, change, deadline) switch
        {
            ({ Code: ChangeCode.Refused }, _) when quota is null => (new ChangeResponse(ChangeCode.Done), null),
            var other => other,
        });
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> RenewVersionsAsync(uint above, TimeSpan timeout)
    {
        // Each shard gets its own id, since a shard that receives slots from another one adopts that shard's renewal.
        var id = (ulong)Machine.Current.Random.NextInt64(1, long.MaxValue);
        return ForEachAsync(ShardChoice.All, timeout, (route, deadline) => FollowAsync(
            route,
            new ShardChange(ChangeKind.RenewVersions, default, Index: new LogIndex(id + (uint)route.Shard.Value)) { Above = above },
            deadline));
    }

    /// <inheritdoc/>
    public Task<ShardAnswer> AddShardAsync(ShardId shard, HostPort? address) => _creation.AddAsync(shard, address);

    /// <inheritdoc/>
    public async Task<ShardAnswer> RemoveShardAsync(ShardId shard, TimeSpan timeout)
    {
        if (cluster.Table.Of(shard) is not { } route)
        {
            return cluster.IsRetired(shard)
                ? new ShardAnswer(ChangeCode.Done, shard, "retired", default, $"shard {shard} is retired")
                : new ShardAnswer(ChangeCode.Unknown, shard, null, default, $"There is no shard {shard}.");
        }

        var (response, detail) = await FollowAsync(
            route,
            new ShardChange(ChangeKind.RetireShard, default),
            NodeClock.Now.PlusMs(timeout.TotalMilliseconds),
            static a => a.Code == ChangeCode.UnderWay);
        return response.Code is ChangeCode.UnderWay or ChangeCode.Done
            ? new ShardAnswer(ChangeCode.Done, shard, response.Code == ChangeCode.Done ? "retired" : "leaving", default, detail)
            : new ShardAnswer(response.Code, shard, null, default, $"Shard {shard}: {detail ?? response.Code.ToString()}.")
            {
                IsInDoubt = response.IsInDoubt,
            };
    }

    /// <summary>Asks a shard's leader, once, to end a register epoch and begin a new one.</summary>
    public Task RenewEpochAsync(ShardId shard, RegisterEpoch epoch) =>
        cluster.Table.Of(shard) is { } route
            ? _sender.RequestAsync(route, new ShardChange(ChangeKind.RenewEpoch, default, Index: new LogIndex(epoch.Value)))
            : Task.CompletedTask;

    private async Task<ChangeAnswer> ForEachAsync(
        ShardChoice choice,
        TimeSpan timeout,
        Func<ShardRoute, Instant, Task<(ChangeResponse Response, string? Detail)>> what)
    {
        var routes = RoutesOf(choice);
        if (routes.Length == 0)
        {
            return choice.Only is { } missing
                ? new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {missing}.")
                : new ChangeAnswer(ChangeCode.NotReady, [], "This process has not learned yet which shards there are.");
        }

        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        ShardProgress[] progress = [];
        while (routes.Length > 0)
        {
            progress = [.. progress, .. await ChangeAsync(routes, route => what(route, deadline))];
            if (choice.Only is not null || !progress.All(static p => p.Code is ChangeCode.Done or ChangeCode.OtherShard))
            {
                break;
            }

            // "Done" must not leave out a shard that was added while this process was partitioned.
            while (!await comparisons.CatchUpAsync())
            {
                if (NodeClock.Now >= deadline)
                {
                    return new ChangeAnswer(ChangeCode.UnderWay, progress, "Too few nodes have said whether there are more shards.");
                }

                await Machine.Current.Delay((int)PollMs);
            }

            routes = [.. RoutesOf(choice).ExceptBy(progress.Select(static p => p.Shard), static route => route.Shard)];
        }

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

    private ShardRoute[] RoutesOf(ShardChoice choice)
    {
        var all = cluster.Table.Shards;
        return choice.Only is { } one ? [.. all.Where(r => r.Shard == one)]
            : choice.HostedOnly && all.Any(static r => r.Local is not null) ? [.. all.Where(static r => r.Local is not null)]
            : [.. all];
    }

    private static async Task<ShardProgress[]> ChangeAsync(
        ShardRoute[] routes, Func<ShardRoute, Task<(ChangeResponse Response, string? Detail)>> what)
    {
        var progress = new ShardProgress[routes.Length];
        var taken = -1;
        await Task.WhenAll(Enumerable.Range(0, AtOnce).Select(_ => Machine.Current.Pool.Run(async () =>
        {
            for (int i; (i = Interlocked.Increment(ref taken)) < routes.Length;)
            {
                var (response, detail) = await what(routes[i]);
                progress[i] =
                    new ShardProgress(routes[i].Shard, response.Code, detail) { Plan = response.Plan, IsInDoubt = response.IsInDoubt };
            }
        })));
        return progress;
    }

    /// <summary>
    /// Repeats a request to the shard's leader until the change is done or refused for good, <paramref name="enough"/> returns
    /// true, or the deadline passes.
    /// </summary>
    private async Task<(ChangeResponse Response, string? Detail)> FollowAsync(
        ShardRoute route,
        ShardChange change,
        Instant deadline,
        Func<ChangeResponse, bool>? enough = null)
    {
        var pollMs = PollMs;
        Instant? refusedSince = null;
        var mayHaveBegun = false;
        while (true)
        {
            var info = route.Leader;
            var (response, detail) = await _sender.RequestAsync(route, change);
            var now = NodeClock.Now;
            mayHaveBegun |= MayHaveBegun(change.Kind, response);
            switch (response.Code)
            {
                case ChangeCode.UnderWay or ChangeCode.NotLeader or ChangeCode.NotReady:
                    refusedSince = null;
                    break;
                case ChangeCode.Busy or ChangeCode.Unreachable or ChangeCode.WouldStop:
                    refusedSince ??= now;
                    break;
                default:
                    return (response, detail);
            }

            if (enough?.Invoke(response) == true
                || now >= deadline
                || (refusedSince is { } since && now.MsSince(since) >= RefusalTimeoutMs))
            {
                var isOpen = response.Code is ChangeCode.NotLeader or ChangeCode.NotReady;
                return (response with { IsUnclear = isOpen && mayHaveBegun }, detail ?? (response.Code == ChangeCode.NotLeader
                    ? $"no leader of it could be asked; its voters are {string.Join(", ", route.Voters)}"
                    : null));
            }

            // A new leader is asked at once. Otherwise the pauses become longer.
            var news = response.Code == ChangeCode.NotLeader ? info.Superseded : Machine.Current.Delay(Timeout.Infinite);
            await PauseAsync(news, pollMs, deadline);
            pollMs = Math.Min(pollMs * 1.5, change.Kind == ChangeKind.SetMode ? SwitchPollMs : MaxPollMs);
        }
    }

    private static bool MayHaveBegun(ChangeKind kind, ChangeResponse response) => (kind, response.Code) switch
    {
        (ChangeKind.Inspect, _) => false,
        (ChangeKind.RetireShard, ChangeCode.NotReady) => true, // The leader also answers NotReady while its entry is uncommitted.
        _ => response.Code == ChangeCode.UnderWay || response.IsUnclear,
    };

    private static async Task PauseAsync(Task news, double ms, Instant deadline)
    {
        var remaining = Math.Min(ms, deadline.MsSince(NodeClock.Now));
        if (remaining > 0)
        {
            await news
                .Within(TimeSpan.FromMilliseconds(Math.Ceiling(remaining))).Quietly();
        }
    }
}
