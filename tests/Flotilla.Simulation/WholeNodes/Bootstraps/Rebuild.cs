using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Bootstraps;

/// <summary>Which nodes lose their disks in a run with a second bootstrap. The seed's number prescribes it.</summary>
/// <param name="Zones">The zone of each node, as one letter. The nodes of zone a are wiped.</param>
/// <param name="FirstNodes">How many of the nodes bootstrap the cluster. The others join it.</param>
/// <param name="IsPartitioned">The survivors can't reach the wiped nodes while these start.</param>
internal sealed record Rebuild(string Zones, int FirstNodes, bool IsPartitioned)
{
    /// <summary>All first nodes are wiped, so they can bootstrap a second cluster.</summary>
    public bool WipesAllFirstNodes => Zones[..FirstNodes].All(static zone => zone == 'a');

    /// <summary>Each rejoined node crashes or is partitioned as soon as a shard has added it.</summary>
    public bool InterruptsCatchUp { get; init; }

    /// <summary>The cluster begins as one of release 1.9.0 and finishes its upgrade. A second bootstrap uses that release too.</summary>
    public bool IsUpgraded { get; init; }

    /// <summary>The format level with which the cluster begins.</summary>
    public int FirstLevel => IsUpgraded ? FormatLevel.Oldest - 1 : FormatLevel.Newest;

    /// <summary>The settings of a seed of this range.</summary>
    public static RunSettings SettingsOf(ulong seed, RunSettings drawn)
    {
        var number = seed - WholeRun.FirstBootstrapSeed;
        var isPartitioned = number % 2 == 1;
        var rebuild = (number / 2 % 4) switch
        {
            1 => new Rebuild("aabbcc", FirstNodes: 6, isPartitioned),
            3 => new Rebuild("abc", FirstNodes: 1, isPartitioned),
            _ => new Rebuild("aaabc", FirstNodes: 3, isPartitioned),
        };
        rebuild = rebuild with { InterruptsCatchUp = number / 8 % 2 == 1, IsUpgraded = number / 16 % 2 == 1 };
        return drawn with { Rebuild = rebuild, Nodes = rebuild.FirstNodes, Zones = 3, UsesQuorum = false };
    }

    /// <summary>The zone of a node.</summary>
    public string ZoneOf(NodeId node) => $"{Zones[int.Parse(node.Value[1..]) - 1]}";
}
