using System.Collections.Concurrent;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>Gives the same answer to every change, and records the requests.</summary>
internal sealed class FakeChanges : IClusterChanges
{
    public ConcurrentQueue<string> Requested { get; } = new();

    public ChangeAnswer Answer { get; set; } = new(ChangeCode.Done, [new ShardProgress(new ShardId(1), ChangeCode.Done, "n4 votes")], null);

    public Task<ChangeAnswer> AddNodeAsync(NodeId node, HostPort? address, ShardChoice shards, TimeSpan timeout) =>
        Note($"add {node} at {address?.ToString() ?? "?"} {Show(shards)} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> RemoveNodeAsync(
        NodeId node, ShardChoice shards, TimeSpan timeout, Incarnation directory = default, bool atOnce = false) =>
        Note($"remove {node} {Show(shards)} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> TransferAsync(ShardId shard, NodeId node, TimeSpan timeout) =>
        Note($"transfer {shard} to {(node.IsNone ? "anyone" : node)} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> SetModeAsync(ShardMode mode, IReadOnlyCollection<ShardId>? shards, bool force, TimeSpan timeout) =>
        Note($"{(force ? "force " : "")}mode {mode} of {(shards is null ? "all" : string.Join(',', shards))} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> SetRingAsync(int? version, bool? isPaused, TimeSpan timeout) =>
        Note(
            $"ring {version?.ToString() ?? "as it is"}{isPaused switch { true => " paused", false => " going on", null => "" }} "
            + $"{timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> RenewVersionsAsync(uint above, TimeSpan timeout) =>
        Note($"renew versions above {above} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> RecoverAsync(ShardId shard, bool confirmed, TimeSpan timeout, string? plan = null, bool discards = false) =>
        Note($"{(discards ? "discard" : "recover")} {shard}{(confirmed ? " confirmed" : "")}{(plan is null ? "" : $" as {plan}")} "
            + $"{timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> SnapshotAsync(ShardChoice shards, TimeSpan timeout) =>
        Note($"snapshot {Show(shards)} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> PausePlacementAsync(bool isPaused, TimeSpan timeout) =>
        Note($"{(isPaused ? "pause" : "resume")} placement {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> SetMaintenanceAsync(NodeId node, TimeSpan duration, TimeSpan timeout) =>
        Note($"maintenance of {node} for {duration.TotalSeconds} {timeout.TotalSeconds:0.#}");

    public Task<ChangeAnswer> SetKeyspaceEventsAsync(KeyEventKinds kinds, TimeSpan timeout) =>
        Note($"keyspace events {KeyEventSetting.TextOf(kinds)}");

    public ChangeAnswer PlanRemoval(NodeId node, ShardChoice shards, bool atOnce)
    {
        Requested.Enqueue($"plan removal of {node} {Show(shards)}{(atOnce ? " at once" : "")}");
        return Answer;
    }

    public Task<ChangeAnswer> SetQuotaAsync(string prefix, Quota? quota, TimeSpan timeout) =>
        Note($"quota {prefix} {quota?.MaxBytes.ToString() ?? "none"}{(quota is { Evicts: true } ? " evicts" : "")}");

    public Task<ChangeAnswer> FinishUpgradeAsync(TimeSpan timeout) => Note($"finish upgrade {timeout.TotalSeconds:0.#}");

    public ShardAnswer Life { get; set; } = new(ChangeCode.Done, new ShardId(4), "joining", new NodeId("n2"), "shard 4 is created at n2");

    public Task<ShardAnswer> AddShardAsync(ShardId shard, HostPort? address)
    {
        Requested.Enqueue($"add shard {shard} at {address?.ToString() ?? "?"}");
        return Task.FromResult(Life);
    }

    public Task<ShardAnswer> RemoveShardAsync(ShardId shard, TimeSpan timeout)
    {
        Requested.Enqueue($"remove shard {shard}");
        return Task.FromResult(Life);
    }

    private static string Show(ShardChoice shards) => shards.Only is { } one ? $"shard {one}" : shards.HostedOnly ? "hosted" : "all";

    private Task<ChangeAnswer> Note(string what)
    {
        Requested.Enqueue(what);
        return Task.FromResult(Answer);
    }
}
