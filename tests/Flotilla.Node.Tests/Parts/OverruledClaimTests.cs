using System.Text;
using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Tests.Parts;

/// <summary>
/// Shard 1 was recovered from a survivor that missed how its slots moved to shard 2. It serves them with old records, and no log can know
/// better: only the slot epochs tell.
/// </summary>
public sealed class OverruledClaimTests
{
    [Fact]
    public async Task A_listing_has_no_records_of_a_shard_that_does_not_know_that_its_slots_have_moved()
    {
        var cluster = new ClusterState(new NodeId("n1"), static _ => true);
        var half = SlotSet.Of([SlotRange.Of(0, 8191)]);
        GossipItem[] claims = [Shard(1, SlotEpochs.Of(SlotSet.All, SlotEpoch.First)), Shard(2, SlotEpochs.Of(half, new SlotEpoch(2)))];
        new Cluster.Topology(cluster).Rebuild(GossipTable.Empty.Merge(claims, out _), clusterId: 7);
        using var gateway = new FakeGateway(new FakeShards());
        var scan = new MergedScan(
            cluster,
            request => ValueTask.FromResult(Page(request.Shard.Value == 1 ? SlotSet.All : half, $"of {request.Shard}")),
            gateway.Runner);
        var answer = await scan.RunAsync(new ScanRequest(default, default, 100, 1 << 20), CallOptions.Default, NodeClock.Now.PlusMs(5000));
        Assert.Equal(ResultCode.Ok, answer.Code);
        Assert.Equal(50, answer.Records.Count);
        Assert.All(answer.Records, record => Assert.Equal(
            half.Contains(Slot.Of(record.Key.Span)) ? "of 2" : "of 1", Encoding.UTF8.GetString(record.Value.Span)));
    }

    private static Outcome Page(SlotSet slots, string value)
    {
        var keys = Enumerable.Range(10, 50).Select(static i => Encoding.UTF8.GetBytes($"k{i}")).Where(key => slots.Contains(Slot.Of(key)));
        var records = keys.Select(key => new Data.Record(key, Encoding.UTF8.GetBytes(value), new(1, 0, 1, 0), 0));
        return new Outcome(default, new ScanPage(ResultCode.Ok, [.. records], false) { Slots = slots }, default, null);
    }

    private static ShardItem Shard(int number, SlotEpochs slots) => ShardItem.Of(new ShardDescriptor
    {
        Key = new ShardKey(new ShardId(number), (ulong)number),
        Version = new DescriptorVersion(1, 1),
        State = ShardState.Active,
        Voters = [new ShardMember("n1", default)],
        InSync = ["n1"],
        Slots = slots,
    });
}
