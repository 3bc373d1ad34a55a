using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Server.Http.Compatibility;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http;

/// <summary>Routes that change the cluster: members, leaders, snapshots, modes, quotas.</summary>
/// <param name="changes">Carries out the changes; null if this process can't.</param>
/// <param name="removal">Removes a node and its permissions; null if this process can't.</param>
/// <param name="single">The shard of a process for one shard, or null.</param>
internal sealed class ChangeRoutes(IClusterChanges? changes, NodeRemoval? removal, ShardId? single)
{
    private const double MaxWaitSeconds = 30;
    private const int MaxMaintenanceSeconds = 7 * 24 * 3600;

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        if (changes is null)
        {
            return exchange.Fail(Problems.NotImplemented, "This process can't change the cluster. Send the request to a node or router.");
        }

        // Copy the target: its memory is only valid until the first await.
        return AnswerAsync(exchange, target.Path.ToString(), target.Query.ToString());
    }

    private async Task AnswerAsync(HttpExchange exchange, string path, string query)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        if (problem is null && exchange.Route is Route.AddShard or Route.RemoveShard)
        {
            await AnswerLifeAsync(exchange, fields);
            return;
        }

        Change? change = null;
        if (problem is null)
        {
            (change, problem) = await ReadAsync(exchange, path, fields);
        }

        if (change is null)
        {
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        exchange.Act = change.Act;
        var answer = await change.Run();
        if (answer.Code is ChangeCode.Done or ChangeCode.UnderWay)
        {
            await exchange.Send(
                answer.Code == ChangeCode.Done ? 200 : 202, Document(change.Node, answer), DocumentsJson.Default.ChangeDocument);
        }
        else
        {
            // One shard refused the change, but others may have made it or begun it. The client must learn that.
            var kind = Problems.Of(answer);
            await exchange.Fail(
                kind,
                Problems.Document(kind, answer.Detail) with
                {
                    Shards = answer.Shards.Count > 0 ? Document(change.Node, answer).Shards : null,
                });
        }
    }

    /// <summary>Reads the change that a request asks for, or returns what is wrong with the request.</summary>
    private async Task<(Change? Change, string? Problem)> ReadAsync(HttpExchange exchange, string path, FormFields fields)
    {
        if (Read(exchange.Route, path, fields, out var request) is { } wrong)
        {
            return (null, wrong);
        }

        switch (exchange.Route)
        {
            case Route.ConfigMode when fields["shard"] is not null:
                return (
                    null,
                    "\"shard\" has no meaning in the query here: name the shards in the body, {\"mode\": \"raft\", \"shards\": [2]}.");
            case Route.ConfigMode:
                var (mode, badMode) = await ModeRequest.ReadAsync(exchange);
                return mode is null ? (null, badMode)
                    : (new($"{mode}", default, () => changes!.SetModeAsync(mode.Mode, mode.Shards, mode.Force, request.Timeout)), null);
            case Route.ConfigQuota when fields["shard"] is not null:
                return (null, "\"shard\" has no meaning here: a quota is for the whole cluster.");
            case Route.ConfigQuota when exchange.Verb == Verbs.Delete:
                return fields["prefix"] is not { } prefix ? (null, "\"prefix\" is needed: the prefix of the quota to remove.")
                    : (new(Quota.NameOf(prefix), default, () => changes!.SetQuotaAsync(prefix, null, request.Timeout)), null);
            case Route.ConfigQuota:
                var (quota, badQuota) = await QuotaRequest.ReadAsync(exchange);
                return quota is null ? (null, badQuota)
                    : (new(QuotaRequest.ActOf(quota), default, () => changes!.SetQuotaAsync(quota.Prefix, quota, request.Timeout)), null);
            case Route.ConfigRing:
                var (ring, badRing) = await RingRequest.ReadAsync(exchange);
                return ring is null ? (null, badRing)
                    : (new($"{ring}", default, () => changes!.SetRingAsync(ring.Version, ring.IsPaused, request.Timeout)), null);
            case Route.RaftLeave when (fields["dryRun"] ?? fields["dry-run"]) is not null:
                return (null, "The dry run has a route of its own, since earlier releases ignore unknown fields: POST /raft/plan-leave.");
            case Route.Maintenance:
                return ReadMaintenance(fields, request);
            default:
                return (new($"{request}", request.Node, () => CarryOut(exchange.Route, request)), null);
        }
    }

    private (Change? Change, string? Problem) ReadMaintenance(FormFields fields, Request request)
    {
        if (!int.TryParse(fields["seconds"], NumberStyles.None, CultureInfo.InvariantCulture, out var seconds)
            || seconds > MaxMaintenanceSeconds)
        {
            return (null, $"\"seconds\" is needed: how long the maintenance lasts, up to {MaxMaintenanceSeconds}, or 0 to end it.");
        }

        if (fields["shard"] is not null)
        {
            return (null, "\"shard\" has no meaning here: maintenance is for a whole node.");
        }

        Task<ChangeAnswer> RunAsync() => changes!.SetMaintenanceAsync(request.Node, TimeSpan.FromSeconds(seconds), request.Timeout);
        return (new($"{request.Node} for {seconds} s", request.Node, RunAsync), null);
    }

    private async Task AnswerLifeAsync(HttpExchange exchange, FormFields fields)
    {
        const string Needed = "\"shardID\" is needed: the number of the shard, from 1 to 1048576.";
        if (!int.TryParse(fields["shardID"] ?? fields["shard"], NumberStyles.None, CultureInfo.InvariantCulture, out var number)
            || number is < 1 or > 1 << 20)
        {
            await exchange.Fail(Problems.BadRequest, Needed);
            return;
        }

        HostPort? address = null;
        if (fields["shardAddress"] is { } text)
        {
            if (!HostPort.TryParse(text, out var parsed, out var problem))
            {
                await exchange.Fail(
                    Problems.BadRequest, $"\"shardAddress\" must be HOST:PORT, the HTTP or RPC address of a node: {problem}.");
                return;
            }

            address = parsed;
        }

        var shard = new ShardId(number);
        exchange.Act = $"shard {shard}{(address is null ? "" : $" at {address}")}";
        var answer = exchange.Route == Route.AddShard
            ? await changes!.AddShardAsync(shard, address)
            : await changes!.RemoveShardAsync(shard, TimeSpan.FromSeconds(5));
        if (answer is { Code: ChangeCode.Done, State: { } state })
        {
            await exchange.Send(
                200, new ShardLifeDocument(number, state, answer.Node.Value, answer.Detail), DocumentsJson.Default.ShardLifeDocument);
        }
        else
        {
            await exchange.Fail(answer.IsInDoubt ? Problems.Indeterminate : Problems.Of(answer.Code), answer.Detail);
        }
    }

    private Task<ChangeAnswer> CarryOut(Route route, Request request) => route switch
    {
        Route.RaftJoin or Route.AddVoter => changes!.AddNodeAsync(request.Node, request.Address, request.Shards, request.Timeout),
        Route.RaftLeave when request.Revokes => removal!.RunAsync(request.Node, request.Timeout),
        Route.RaftLeave => changes!.RemoveNodeAsync(request.Node, request.Shards, request.Timeout),
        Route.PlanLeave => Task.FromResult(changes!.PlanRemoval(request.Node, request.Shards, atOnce: request.Revokes)),
        Route.RaftRecover => changes!.RecoverAsync(request.Shards.Only!.Value, request.IsConfirmed, request.Timeout, request.Plan),
        Route.RaftTransfer => changes!.TransferAsync(request.Shards.Only!.Value, request.Node, request.Timeout),
        Route.PausePlacement or Route.ResumePlacement => changes!.PausePlacementAsync(route == Route.PausePlacement, request.Timeout),
        Route.FinishUpgrade => changes!.FinishUpgradeAsync(request.Timeout),
        Route.RenewVersions => changes!.RenewVersionsAsync(request.Above, request.Timeout),
        _ => changes!.SnapshotAsync(request.Shards, request.Timeout),
    };

    private string? Read(Route route, string path, FormFields fields, out Request request)
    {
        request = default;
        var (node, address) = (fields["nodeid"], fields["addr"]);
        if (route == Route.AddVoter && AddVoterPath.Read(path, out address, out node) is { } badPath)
        {
            return badPath;
        }

        var needsNode = route is Route.RaftJoin or Route.RaftLeave or Route.AddVoter or Route.PlanLeave or Route.Maintenance;
        if (node is null && needsNode)
        {
            return "\"nodeid\" is needed: the name of the node.";
        }

        HostPort rpc = default;
        var problem = (node is null ? null : NodeRules.NameRefusal(node))
            ?? (address is null ? null : NodeRules.ReadAddress(address, "addr", out rpc));
        if (problem is not null)
        {
            return problem;
        }

        var shards = ShardChoice.Hosted;
        if (fields["shard"] is { } shard)
        {
            var isNumber = int.TryParse(shard, NumberStyles.None, CultureInfo.InvariantCulture, out var only);
            if (!isNumber && shard is not "all")
            {
                return "\"shard\" must be the number of a shard, or all.";
            }

            shards = isNumber ? ShardChoice.One(new ShardId(only)) : ShardChoice.All;
        }

        node = NodeNumbers.NameOf(node, single, shards);
        if (route == Route.RaftTransfer && shards.Only is null)
        {
            return "\"shard\" is needed: the number of the shard whose leadership you want to transfer.";
        }

        if (route == Route.RaftRecover && (shards.Only is null || fields["confirm"] is not (null or "true" or "false")))
        {
            return "\"shard\" is needed, the number of the shard whose majority is lost; and \"confirm\" is true or false.";
        }

        var above = 0u;
        if (route == Route.RenewVersions && fields["above"] is { } least
            && (!uint.TryParse(least, NumberStyles.None, CultureInfo.InvariantCulture, out above) || above > Renewal.MaxAbove))
        {
            return $"\"above\" must be the second number of a version, from 0 to {Renewal.MaxAbove}.";
        }

        var seconds = MaxWaitSeconds;
        if (fields["waitSeconds"] is { } wait
            && (!double.TryParse(wait, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out seconds)
                || !(seconds <= MaxWaitSeconds)))
        {
            return $"\"waitSeconds\" must be a number from 0 to {MaxWaitSeconds}.";
        }

        var mayRevoke = shards.Only is null && removal is not null;
        if (fields["revoke"] is { } revoke && revoke is not "false" && !(revoke is "true" && mayRevoke))
        {
            return "\"revoke\" is true or false, and only for the removal from all shards.";
        }

        request = new Request(
            node is null ? default : new NodeId(node), address is null ? null : rpc, shards, TimeSpan.FromSeconds(seconds),
            fields["confirm"] is "true")
        {
            Revokes = route is Route.RaftLeave or Route.PlanLeave && fields["revoke"] is "true",
            Above = above,
            Plan = fields["plan"],
        };
        return null;
    }

    private static ChangeDocument Document(NodeId node, ChangeAnswer answer) => new(
        node.Value,
        answer.Code == ChangeCode.Done,
        [.. answer.Shards.Select(static p =>
            new ShardChangeDocument(p.Shard.Value, p.Code == ChangeCode.Done, p.Detail) { Plan = p.Plan })])
    {
        Revoked = answer.IsRevoked ? true : null,
        Admitted = answer.IsAdmitted ? true : null,
        Warnings = answer.Warnings.Count > 0 ? answer.Warnings : null,
    };

    /// <summary>A change to carry out.</summary>
    /// <param name="Act">The change, for the audit log.</param>
    /// <param name="Node">The node that it is about; none for other changes.</param>
    /// <param name="Run">Carries it out.</param>
    private sealed record Change(string Act, NodeId Node, Func<Task<ChangeAnswer>> Run);

    private readonly record struct Request(NodeId Node, HostPort? Address, ShardChoice Shards, TimeSpan Timeout, bool IsConfirmed)
    {
        /// <summary>When versions are renewed: the highest mode epoch in the data to restore, or 0.</summary>
        public uint Above { get; init; }

        /// <summary>For a recovery: what its dry run has shown.</summary>
        public string? Plan { get; init; }

        /// <summary>Refuse the certificates of the removed node.</summary>
        public bool Revokes { get; init; }

        /// <summary>For the audit log.</summary>
        public override string ToString() =>
            $"{(Node.IsNone ? "" : $"{Node} ")}{(Address is { } at ? $"at {at} " : "")}"
            + $"{(Shards.Only is { } shard ? $"shard {shard}" : "all shards")}{(IsConfirmed ? " confirmed" : "")}"
            + (Revokes ? " revoke" : "");
    }
}
