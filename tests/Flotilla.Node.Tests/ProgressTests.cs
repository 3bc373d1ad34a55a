using System.Net;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Disk;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>A node that makes no progress says so, steps aside, and recovers by itself (docs/internals/storage.md).</summary>
[Trait("Hazard", "5")]
public sealed class ProgressTests
{
    private const int TooManyOpenFiles = 24;
    private const int QuotaExceeded = 122;

    private static readonly string Long = new('v', 50_000);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    public enum Fault
    {
        CheckpointsFail,
        CompactionsFail,
        CompactionsHang,
        ReadsFail,
        ReadsFindNoMemory,
        LogHangs,
        LogCannotGrow,
    }

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(Fault.CheckpointsFail, 4, "writing a checkpoint of shard 1 fails: a disk quota is used up")]
    [InlineData(Fault.CompactionsFail, 4, "the compaction of the records fails: Input/output error")]
    [InlineData(Fault.CompactionsHang, 13, "the compaction of the records hangs")]
    [InlineData(Fault.ReadsFail, 4, "reading records from the disk fails: Input/output error")]
    [InlineData(Fault.ReadsFindNoMemory, 4, "Restart the node with --memory")]
    [InlineData(Fault.LogHangs, 6, "writing the log hangs")]
    [InlineData(Fault.LogCannotGrow, 2, "extending the log fails: Access")]
    public async Task A_stalled_leader_names_the_cause_hands_over_and_recovers(Fault fault, int seconds, string cause)
    {
        var cluster = await StartAsync(3);
        var (leader, other, _) = cluster.Roles();
        Inject(leader, fault);
        var writing = WriteUntilRefusedAsync(other);
        await IsStalledAsync(leader, seconds, cause);
        Assert.Equal(1, cluster.Log.Count(2028));
        await Claim.WithinAsync(0.1, () => leader.Replica().Role != Role.Leader, "it hands over");
        await writing;
        await leader.Gateway.WriteAsync("k", "forwarded");
        Assert.Equal("forwarded", await leader.Gateway.ReadAsync("k"));
        await Claim.ThroughoutAsync(30, () => leader.Replica().Role != Role.Leader && leader.Warns(cause), "it stays aside");

        Heal(leader);
        await RecoversAsync(leader);
        await Claim.WithinAsync(1, () => leader.Applied().SequenceEqual(other.Applied()), "it catches up");
        Assert.Equal(1, cluster.Log.Count(2029));
    }

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(Fault.CheckpointsFail, "a disk quota"), InlineData(Fault.CompactionsFail, "Input/output error")]
    [InlineData(Fault.ReadsFail, "Input/output error"), InlineData(Fault.LogCannotGrow, "permissions")]
    public async Task Without_another_node_writes_are_refused_with_the_cause_and_not_as_out_of_memory(Fault fault, string cause)
    {
        var cluster = await StartAsync(1);
        Inject(cluster[0], fault);
        var first = await WriteUntilRefusedAsync(cluster[0]);
        Assert.NotEqual(ResultCode.Overloaded, first.Result.Code);
        Assert.Contains(cause, first.Detail, StringComparison.Ordinal);
        using var redis = await cluster.RedisToAsync(0);
        Assert.Matches($"^-(CLUSTERDOWN|UNAVAILABLE) .*nothing was written.*{cause}", await redis.CallAsync("SET", "k", "refused"));

        Heal(cluster[0]);
        await RecoversAsync(cluster[0]);
        Assert.Equal(":1", await redis.CallAsync("SETNX", "k", "v"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_follower_that_cannot_import_a_snapshot_is_not_ready()
    {
        var cluster = await StartAsync(3);
        var (leader, away, _) = cluster.Roles();
        await LeaveBehindAsync(leader, away);
        FailWrites(away, "records/", QuotaExceeded);
        await away.StartAsync();
        await IsStalledAsync(away, 5, "importing a snapshot of shard 1 fails: a disk quota is used up");
        Heal(away);
        await RecoversAsync(away);
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task In_a_leaderless_mode_another_voter_serves_the_clients_of_a_stalled_node(ShardMode mode)
    {
        var node = (await StartAsync(3))[0];
        await node.SwitchAsync(mode);
        Inject(node, Fault.ReadsFail);
        _ = node.Gateway.GetAsync(GatewayText.Bytes("cold1"), CallOptions.Default).AsTask();
        await IsStalledAsync(node, 3, "Input/output error");
        await node.Gateway.WriteAsync("cold2", "v").TakesAtMost(0.1);
        Assert.Equal(Long, await node.Gateway.ReadAsync("cold3"));
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false)]
    public async Task Slow_compactions_and_a_full_disk_are_no_stall(bool isFull)
    {
        var node = (await StartAsync(1))[0];
        node.Host.Records!.Backlog = isFull ? CompactionBacklog.Usual : CompactionBacklog.Full;
        await node.Gateway.WriteKeysAsync(10, Long);
        node.Host.Disk.FreeBytes = isFull ? 0 : 1L << 30;
        await Claim.PassAsync(1.1);
        Assert.Equal(ResultCode.Overloaded, (await WriteUntilRefusedAsync(node)).Result.Code);
        await Claim.ThroughoutAsync(40, () => node.Gateway.Status.StalledBecause is null, "it stays ready");
    }

    private static void Inject(WholeNode node, Fault fault)
    {
        var records = node.Host.Records!;
        records.Backlog = fault is Fault.CompactionsFail or Fault.CompactionsHang ? CompactionBacklog.High : CompactionBacklog.Usual;
        records.CompactionsHang = fault == Fault.CompactionsHang;
        records.CompactionFailure = fault == Fault.CompactionsFail ? new IOException("Input/output error") : null;
        node.Host.Disk.IsDenied = fault == Fault.LogCannotGrow;
        node.Host.DiskHangs = fault == Fault.LogHangs;
        records.OnRead = fault switch
        {
            Fault.ReadsFail => static () => throw new IOException("Input/output error"),
            Fault.ReadsFindNoMemory => static () => GC.KeepAlive(new byte[int.MaxValue]), // No array is so long.
            _ => null,
        };
        if (fault == Fault.CheckpointsFail)
        {
            FailWrites(node, "records/", QuotaExceeded);
        }
    }

    private static void FailWrites(WholeNode node, string files, int errno) => node.Host.Disk.Observer = (operation, name) =>
    {
        if (operation == DiskOperation.Write && name.Contains(files, StringComparison.Ordinal))
        {
            throw new IOException($"{name} can't be written.", errno);
        }
    };

    private static void Heal(WholeNode node)
    {
        node.Host.Records!.Backlog = CompactionBacklog.Usual;
        node.Host.Records.CompactionFailure = null;
        node.Host.Records.OnRead = null;
        node.Host.Disk.Observer = null;
        node.Host.Disk.IsDenied = false;
        node.Host.DiskHangs = false;
    }

    private static async Task IsStalledAsync(WholeNode node, int seconds, string cause)
    {
        await Claim.WithinAsync(seconds, () => node.Gateway.Status.Problems!.Any(IsCause), $"its status says: {cause}");
        var (status, text) = await node.HttpGetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, status);
        Assert.Matches($"progress failed: node {node.Options.NodeId} makes no progress: .*{cause}", text);

        bool IsCause(StatusProblem problem) => problem.Level == StatusProblem.Bad && problem.Text.Contains(cause, StringComparison.Ordinal);
    }

    private static async Task RecoversAsync(WholeNode node, int seconds = 2)
    {
        await Claim.WithinAsync(seconds, () => node.Gateway.Status.StalledBecause is null, "the stall ends");
        Assert.Equal(HttpStatusCode.OK, (await node.HttpGetAsync("/readyz")).Status);
    }

    /// <summary>Writes more than may wait for a checkpoint, and returns the last answer.</summary>
    private static async Task<Answer> WriteUntilRefusedAsync(WholeNode node)
    {
        for (var key = 0; ; key++)
        {
            var answer = await node.Gateway.PutAsync($"cold{key}", Long);
            if (answer.Result.Code != ResultCode.Ok || key == 90)
            {
                return answer;
            }
        }
    }

    private static async Task LeaveBehindAsync(WholeNode leader, WholeNode away)
    {
        var stored = away.Replica().LastLogIndex;
        await away.KillAsync();
        await WriteUntilRefusedAsync(leader);
        await Claim.WithinAsync(1, () => leader.Replica().LogBase > stored, "the log that it needs is gone");
    }

    /// <summary>Small nodes, whose records are only on the disk.</summary>
    private static async Task<SimulatedCluster> StartAsync(int nodes)
    {
        var cluster = SimulatedCluster.Make(nodes, shards: 1, change: options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = 20_000, Raft = options.Replica.Raft with { LogTailBytes = 0 } },
        });
        for (var node = 0; node < nodes; node++)
        {
            cluster[node].Host.HeapBytes = 32 << 20;
            cluster[node].Host.OtherBytes = 0;
        }

        await cluster.StartAllAsync();
        await cluster[0].Gateway.WriteKeysAsync(5, Long, "cold");
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        await Claim.PassAsync(1);
        return cluster;
    }
}
