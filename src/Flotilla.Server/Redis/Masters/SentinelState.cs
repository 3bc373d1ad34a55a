using Flotilla.Contracts;
using Flotilla.Raft;

namespace Flotilla.Server.Redis.Masters;

/// <summary>What the Sentinel port of a node tells its clients at one moment. Immutable.</summary>
/// <param name="Id">The id of this Sentinel.</param>
/// <param name="Master">The master; null if no known node has an address for Redis clients.</param>
/// <param name="Candidates">The nodes that could be the master now, with the master first. None while this node is partitioned.</param>
/// <param name="Sentinels">The Sentinel ports of the other nodes.</param>
/// <param name="Replicas">The replica ports of all nodes but the master.</param>
internal sealed record SentinelState(
    string Id,
    SentinelInstance? Master,
    IReadOnlyList<NodeId> Candidates,
    IReadOnlyList<SentinelInstance> Sentinels,
    IReadOnlyList<SentinelInstance> Replicas)
{
    /// <summary>The state before the node has learned anything about its cluster.</summary>
    public static SentinelState Unknown { get; } = new("", Master: null, [], [], []);

    /// <summary>Whether this node can tell which node serves. If it can't, <see cref="Master"/> is only the most likely one.</summary>
    public bool KnowsMaster => Candidates.Count > 0;

    /// <summary>The events that Redis Sentinel would publish for the change from an earlier state to this one, in their order.</summary>
    /// <param name="before">The earlier state.</param>
    /// <param name="masterName">The master's name.</param>
    public List<(string Channel, string Text)> EventsSince(SentinelState before, string masterName)
    {
        var events = new List<(string Channel, string Text)>();
        if (Master is null || before.Master is null)
        {
            return events;
        }

        // In Redis Sentinel, +sdown means that this Sentinel sees the master as down, +odown that a quorum agrees, and -sdown that it is up
        // again. These events are needed besides +switch-master, because node-redis asks for the master again only after +sdown and -sdown.
        if (before.KnowsMaster && !Candidates.Contains(before.Master.Node))
        {
            events.Add(("+sdown", $"master {masterName} {before.Master.HostAndPort}"));
            if (KnowsMaster)
            {
                events.Add(("+odown", $"master {masterName} {before.Master.HostAndPort} #quorum 1/1"));
            }
        }

        if (Master.Address != before.Master.Address)
        {
            events.Add(("+switch-master", $"{masterName} {before.Master.HostAndPort} {Master.HostAndPort}"));
        }

        if (KnowsMaster && !before.KnowsMaster)
        {
            events.Add(("-sdown", $"master {masterName} {Master.HostAndPort}"));
        }

        var suffix = $"@ {masterName} {Master.HostAndPort}";
        events.AddRange(ChangesOf("slave", before.Replicas, Replicas, suffix));
        events.AddRange(ChangesOf("sentinel", before.Sentinels, Sentinels, suffix));
        return events;
    }

    private static IEnumerable<(string Channel, string Text)> ChangesOf(
        string role, IReadOnlyList<SentinelInstance> before, IReadOnlyList<SentinelInstance> now, string suffix)
    {
        foreach (var instance in now)
        {
            var earlier = before.FirstOrDefault(known => known.Address == instance.Address);
            var text = $"{role} {instance.Name} {instance.HostAndPort} {suffix}";
            if (earlier is null)
            {
                yield return ($"+{role}", text);
            }

            var wasDown = earlier is { IsDown: true };
            if (instance.IsDown != wasDown)
            {
                yield return (instance.IsDown ? "+sdown" : "-sdown", text);
            }
        }
    }
}

/// <summary>A port of a node that clients see as a master, a replica or a Sentinel. Redis Sentinel calls all three instances.</summary>
/// <param name="Node">The node.</param>
/// <param name="Id">The node's id in the format of Redis: 40 hexadecimal digits.</param>
/// <param name="Address">The address of the port.</param>
/// <param name="IsDown">True if clients should not connect to the port now.</param>
internal sealed record SentinelInstance(NodeId Node, string Id, HostPort Address, bool IsDown)
{
    /// <summary>The name in lists and events: the id of a Sentinel, and the address of a replica.</summary>
    public string Name { get; init; } = Id;

    /// <summary>The host as Sentinel writes it, which is without the brackets of IPv6.</summary>
    public string Host => Address.Host.Trim('[', ']');

    /// <summary>The host and the port with a space between them, as Sentinel writes an address in its events.</summary>
    public string HostAndPort => $"{Host} {Address.Port}";
}
