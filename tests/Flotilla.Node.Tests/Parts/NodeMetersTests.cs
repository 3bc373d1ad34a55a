using Flotilla.Node.Gateways;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Which requests count as load although they got no answer.</summary>
public sealed class NodeMetersTests
{
    private static readonly NodeId[] All = [new("n1"), new("n2"), new("n3")];

    [Theory]
    [InlineData("n1", 3, false, 1 + 1 + 2 + 5)]
    [InlineData("n1", 2, false, 1 + 1 + 2 + 5)]
    [InlineData("n1", 1, false, 1 + 1)] // No majority: its requests wait for nodes, not for their turn.
    [InlineData(null, 3, false, 1 + 1)]
    [InlineData(null, 2, true, 1 + 1 + 2 + 5)]
    public async Task Refused_late_and_waiting_requests_are_load_unless_a_shard_is_without_a_leader_or_a_majority(
        string? leader, int alive, bool isOpen, long excess)
    {
        var calls = new CallMeter();
        foreach (var code in new[]
        {
            ResultCode.Ok, ResultCode.BadRequest, ResultCode.ReplicaUnavailable, ResultCode.Overloaded, ResultCode.NoQuorum,
            ResultCode.Indeterminate,
        })
        {
            calls.Count(CallKind.Command, code, NodeClock.Now);
        }

        calls.Refuse();
        var status = new ClusterStatus(
            All[0], IsRouter: false, 1,
            [.. All.Select((node, i) => new NodeStatus(node, null, "", null, i < alive))],
            [new ShardStatus(
                new ShardId(1), "active", "raft", leader is null ? default : new NodeId(leader), new Term(1), All, [], All, [], "1.1")
            {
                IsOpen = isOpen,
            }],
            [], AgeMs: 0);
        await using var meters = new NodeMeters(
            new MeterSources(() => status, static () => [], calls, static () => 5, static () => 0, static () => default));
        meters.Start(new Obstacles(NullLogger.Instance), fatal: null, here: true);
        var latest = meters.Since(0)!.Latest;
        Assert.Equal((excess, 5), (latest.Excess, latest.Errors));
    }
}
