namespace Flotilla.Shards.Drivers.Placement;

/// <summary>How many nodes each zone has, and so what a shard can gain by spreading its voters over the zones. Immutable.</summary>
public sealed class ZoneLayout
{
    private readonly Dictionary<string, (int Nodes, bool IsUp)> _zones;
    private readonly int _replicas;
    private readonly int _nodeCount;

    /// <summary>Counts the nodes that have a zone.</summary>
    /// <param name="nodes">The nodes that have replicas or may get some.</param>
    /// <param name="replicas">How many voters a shard should have.</param>
    public ZoneLayout(IEnumerable<FleetNode> nodes, int replicas)
    {
        _zones = nodes.Where(static node => node.Zone is not null)
            .GroupBy(static node => node.Zone!, StringComparer.Ordinal)
            .ToDictionary(
                static zone => zone.Key, static zone => (zone.Count(), zone.Any(static node => node.Answers)), StringComparer.Ordinal);
        _replicas = replicas;
        _nodeCount = _zones.Values.Sum(static zone => zone.Nodes);
        CanSurviveZone = SufficeForZoneLoss(_zones.Values);
        CanSurviveAnotherZone = SufficeForZoneLoss(_zones.Values.Where(static zone => zone.IsUp));
        HasUndersized = _zones.Keys.Any(IsUndersized);
    }

    /// <summary>The names of the zones.</summary>
    public IReadOnlyCollection<string> Names => _zones.Keys;

    /// <summary>There are enough zones for a shard to keep its majority when any one of them is lost. Two never are.</summary>
    public bool CanSurviveZone { get; }

    /// <summary>The zones that are up would by themselves be enough for <see cref="CanSurviveZone"/>.</summary>
    public bool CanSurviveAnotherZone { get; }

    /// <summary>Whether a zone is undersized. Every shard would choose it first, so zones then only break ties between targets.</summary>
    public bool HasUndersized { get; }

    /// <summary>The most voters that a shard of this size can lose with a zone, and still have a majority.</summary>
    public static int ToleratedLoss(int voters) => (voters - 1) / 2;

    /// <summary>Whether no node of a zone answers.</summary>
    public bool IsDown(string? zone) => zone is not null && _zones.TryGetValue(zone, out var found) && !found.IsUp;

    /// <summary>
    /// Whether a zone is too small for a replica of every shard: its nodes would have more replicas than the others, and still no shard
    /// would survive the loss of a zone. A mistyped name usually makes such a zone.
    /// </summary>
    public bool IsUndersized(string? zone) => !CanSurviveZone && IsNeededAndSmall(zone, divisor: Math.Max(3, _replicas));

    /// <summary>
    /// Whether shards use a zone to survive the loss of another, although it has less than half of the nodes of an average zone. A
    /// mistyped name beside two real zones makes such a zone, but so does a real third site that is small.
    /// </summary>
    public bool IsOverloaded(string? zone) => CanSurviveZone && IsNeededAndSmall(zone, divisor: 2 * _zones.Count);

    // Whether every shard wants a replica in the zone, although the zone has less than 1/divisor of all nodes.
    private bool IsNeededAndSmall(string? zone, int divisor)
    {
        var shardsUseEveryZone = _zones.Count <= _replicas;
        return shardsUseEveryZone && zone is not null && _zones.TryGetValue(zone, out var found) && found.Nodes * divisor < _nodeCount;
    }

    // Whether all replicas of a shard fit into these zones, if no zone gets more of them than the shard can afford to lose.
    private bool SufficeForZoneLoss(IEnumerable<(int Nodes, bool IsUp)> zones) =>
        zones.Sum(zone => Math.Min(zone.Nodes, ToleratedLoss(_replicas))) >= _replicas;
}
