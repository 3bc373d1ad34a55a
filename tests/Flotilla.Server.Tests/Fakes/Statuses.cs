using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>Status records of a small cluster.</summary>
internal static class Statuses
{
    private static readonly NodeId[] All = [new("n1"), new("n2"), new("n3")];

    private static readonly MoveSummary[] Moves =
    [
        new(new ShardId(2), IsIncoming: false, "staging", 64, 1300, 4100, 163_840, 1_763_756_000_123),
        new(new ShardId(3), IsIncoming: true, "ending", 0, 0, 0, 0, 0),
    ];

    public static ClusterStatus Node(bool leader = true, bool admitted = true) => new(
        new NodeId("n1"),
        IsRouter: false,
        0xABCDEF,
        [.. All.Select((n, i) => new NodeStatus(n, $"127.0.0.1:{8001 + i}", $"127.0.0.1:{50051 + i}", null, i != 2))],
        [Shard(1, "n1", (0, 5460)) with { Moves = Moves }, Shard(2, null, (5461, 10922)), Shard(3, "n3", (10923, 16000), (16002, 16383))],
        [
            new ReplicaStatus(
                new ShardId(1), Role.Leader, new Term(7), new NodeId("n1"), new LogIndex(41), new LogIndex(40),
                new LogIndex(42), new LogIndex(10), All, [], Admitted: true, Keys: 5, Bytes: 500, Slots: 5461,
                Moves: Moves)
            {
                Quotas = [new(new("orders/", 3000, Evicts: false), Use: null, ShareBytes: 1000, LimitBytes: 1000)],
            },
            new ReplicaStatus(
                new ShardId(2), leader ? Role.Follower : Role.PreCandidate, new Term(3),
                leader ? new NodeId("n2") : default, new LogIndex(1), new LogIndex(1), new LogIndex(1), default, All,
                [], admitted, 0, 0),
        ],
        AgeMs: 1500);

    public static ClusterStatus Router(params string?[] leaders) => new(
        new NodeId("router"),
        IsRouter: true,
        0xABCDEF,
        [],
        [.. leaders.Select((leader, i) => Shard(i + 1, leader, (0, 16383)))],
        [],
        AgeMs: 0);

    /// <summary>A node with one shard that may or may not have a leader.</summary>
    public static ClusterStatus OneShard(string leader, ulong term, ulong commit = 10) => new(
        new NodeId("n1"),
        IsRouter: false,
        0xABC,
        [.. All.Select((n, i) => new NodeStatus(n, $"127.0.0.1:{8001 + i}", $"127.0.0.1:{50051 + i}", null, true))],
        [new ShardStatus(
            new ShardId(1), "active", "raft", new NodeId(leader), new Term(term), All, [], All, [(0, 16383)], $"{term}.{commit}")],
        [new ReplicaStatus(
            new ShardId(1), Role.PreCandidate, new Term(term), new NodeId(leader), new LogIndex(commit),
            new LogIndex(commit), new LogIndex(commit), default, All, [], Admitted: true, Keys: 5, Bytes: 500)],
        AgeMs: 7);

    /// <summary>
    /// A cluster in short. A node that is down has a minus before its name. A shard is its mode (with ! if any voter serves it), its
    /// leader, a colon, and its voters.
    /// </summary>
    public static ClusterStatus Of(string nodes, string shards) => new(
        new NodeId("n1"), IsRouter: false, 1,
        [.. nodes.Split(' ').Select(static name => new NodeStatus(new NodeId(name.TrimStart('-')), null, "", null, Alive: name[0] != '-'))],
        [.. shards.Split(", ", StringSplitOptions.RemoveEmptyEntries).Select(ShardOf)], [], 0);

    private static ShardStatus ShardOf(string text, int place)
    {
        var (mode, leader, members) = (
            text[..text.IndexOf(' ')], text[(text.IndexOf(' ') + 1)..text.IndexOf(':')], text[(text.IndexOf(':') + 1)..]);
        NodeId[] voters = [.. members.Split('n', StringSplitOptions.RemoveEmptyEntries).Select(static number => new NodeId("n" + number))];
        return new ShardStatus(
            new ShardId(place + 1), "active", mode.TrimEnd('!'), leader == "-" ? default : new NodeId(leader), new Term(1), voters,
            [], voters, [(0, 16383)], "1.1")
        {
            IsOpen = mode.EndsWith('!'),
        };
    }

    private static ShardStatus Shard(int id, string? leader, params (int First, int Last)[] ranges) =>
        new(new ShardId(id), "active", "raft", leader is null ? default : new NodeId(leader), new Term(7), All, [], All, ranges, "7.41");
}
