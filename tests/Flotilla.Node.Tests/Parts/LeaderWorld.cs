using Flotilla.Node.Operations.Leading;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Tests.Parts;

/// <summary>
/// Nodes that step <see cref="LeaderRule"/> in virtual time. A node hears of the others' loads and leaders up to a second late, and
/// a handover succeeds at once.
/// </summary>
internal sealed class LeaderWorld
{
    private const int StepsOfSecond = 20;

    private readonly ShardInfo[] _shards;
    private ShardInfo[] _heard = [];

    /// <summary>Makes a cluster in which each node has a machine of its own, and the lowest voter of each shard leads.</summary>
    public LeaderWorld(int nodes = 3, int shards = 3)
    {
        Nodes = [.. Enumerable.Range(1, nodes).Select(static number => new Member(number))];
        var genesis = Genesis.Compute([.. Nodes.Select(static node => new ClusterMember(node.Id, $"{node.Id}:1"))], shards, 3);
        _shards = [.. genesis.Shards.Select(static s => new ShardInfo(s.Shard, s.Voters[0], s.Voters, s.Voters.Min()) { IsNew = true })];
    }

    public IReadOnlyList<Member> Nodes { get; }

    /// <summary>The seconds since the start.</summary>
    public int Seconds { get; private set; }

    /// <summary>The second of each handover.</summary>
    public List<int> Moves { get; } = [];

    /// <summary>The numbers of the shards' leaders, as in "1 2 3".</summary>
    public string Leaders => string.Join(' ', _shards.Select(static shard => shard.Leader.Value[1..]));

    /// <summary>How many shards each node leads.</summary>
    public int[] Leads => [.. Nodes.Select(node => _shards.Count(shard => shard.Leader == node.Id))];

    /// <summary>The part of a shard's cost at its leader that it costs a follower.</summary>
    public double FollowerCost { get; set; } = 0.3;

    public Member this[int number] => Nodes[number - 1];

    /// <summary>Changes every shard.</summary>
    public void Change(Func<ShardInfo, ShardInfo> change) => _shards.Select(change).ToArray().CopyTo(_shards, 0);

    /// <summary>An election or an operator gives a shard to a node.</summary>
    public void Elect(int shard, int node) => _shards[shard - 1] = _shards[shard - 1] with { Leader = this[node].Id, IsNew = false };

    public void Run(int seconds, double demand) => Run(seconds, _ => demand);

    /// <summary>Lets time pass.</summary>
    /// <param name="seconds">How much.</param>
    /// <param name="demand">For each second, the load of a node that leads all shards.</param>
    public void Run(int seconds, Func<int, double> demand)
    {
        for (var end = Seconds + seconds; Seconds < end; Seconds++)
        {
            _heard = [.. _shards];
            var living = Nodes.Where(static node => node.IsAlive).ToList();
            living.ForEach(static node => node.Published = node.Rule.Load);
            var now = default(Instant).PlusMs(Seconds * 1000.0);
            var all = demand(Seconds);
            var infos = living.ConvertAll(node => (Node: node, Info: InfoOf(node)));
            infos.ForEach(one => one.Node.Rule.Measure(LoadOf(one.Node, all), one.Info, now));
            for (var step = 1; infos.Count > 0; step++, now = now.PlusMs(1000.0 / StepsOfSecond))
            {
                infos.ForEach(one => Carry(one.Node, one.Node.Rule.Next(one.Info, now)));
                infos = [.. living.Where(node => step < StepsOfSecond && node.Rule.IsMoving).Select(node => (node, InfoOf(node)))];
            }
        }
    }

    /// <summary>The load of a node at this demand.</summary>
    public double LoadOf(Member node, double demand) => Math.Min(
        1,
        node.OtherLoad + (demand / _shards.Length
            * _shards.Sum(shard => shard.Leader == node.Id ? 1 : shard.Voters.Contains(node.Id) ? FollowerCost : 0)));

    private void Carry(Member from, LeaderMove? move)
    {
        if (move is var (shard, to, _))
        {
            Assert.Equal(from.Id, _shards[shard.Value - 1].Leader);
            Assert.Contains(to, _shards[shard.Value - 1].Voters);
            Elect(shard.Value, Nodes.Single(node => node.Id == to).Number);
            Moves.Add(Seconds);
        }
    }

    private LeadershipInfo InfoOf(Member self) => new(
        [.. _shards.Zip(_heard, (present, heard) => present.Leader == self.Id || heard.Leader == self.Id ? present : heard)],
        Nodes.Where(node => node != self).ToDictionary(
            static node => node.Id,
            node => new PeerInfo(node.Published, node.IsAlive, node.AvoidsLeadership, node.Machine != self.Machine)),
        (_, voter) => !Nodes.Single(node => node.Id == voter).Lags);

    internal sealed class Member
    {
        public Member(int number)
        {
            (Number, Machine, Id) = (number, number, new NodeId($"n{number}"));
            Rule = new LeaderRule(Id, alwaysSpreads: false);
        }

        public int Number { get; }

        public NodeId Id { get; }

        public LeaderRule Rule { get; private set; }

        public NodeLoad Published { get; set; }

        public int Machine { get; set; }

        public bool IsAlive { get; set; } = true;

        public bool AvoidsLeadership { get; set; }

        public bool Lags { get; set; }

        /// <summary>Load that does not depend on leaders.</summary>
        public double OtherLoad { get; set; }

        /// <summary>Starts a new process. One that always spreads does what release 1.5.0 does.</summary>
        public void Restart(bool alwaysSpreads = false) => (Rule, IsAlive) = (new LeaderRule(Id, alwaysSpreads), true);
    }
}
