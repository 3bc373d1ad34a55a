using Flotilla.Contracts.Http;
using Flotilla.Primitives;

namespace Flotilla.Server.Status;

/// <summary>Explains why a shard with data of an old format level does not serve yet (docs/operate/upgrade.md).</summary>
internal static class Conversion
{
    /// <summary>Whether a shard has slots, and is below the level at which this release serves. The first level is not reported.</summary>
    public static bool IsNeededBy(ShardDocument shard) => shard.Slots > 0 && (shard.FormatLevel ?? FormatLevel.First) < FormatLevel.Oldest;

    /// <summary>Whether requests wait for a shard's conversion. In a cluster of an old release they don't, whatever its level.</summary>
    public static bool IsAwaitedBy(ShardDocument shard, StatusDocument status) =>
        IsNeededBy(shard) && status.Nodes.Any(static node => node.FormatLevels is [_, > FormatLevel.Oldest]);

    /// <summary>The explanation for a shard in a replication mode, as a text to follow the shard's name.</summary>
    public static string Explain(string? mode) =>
        $"requests wait until the data is converted to format level {FormatLevel.Oldest}. "
        + $"That needs {(mode == "async" ? "all voters" : "a majority of the voters")} to run this release, and none an older one";
}
