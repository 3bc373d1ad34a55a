using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Topology.Access;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// Over all shards' logs, each version of a page of users and permissions has one content and follows the one before. So a shard that takes
/// over from a retired one has lost nothing.
/// </summary>
public sealed class OneListOfUsers : MeaningInvariant
{
    private readonly Dictionary<int, List<byte[]>> _pages = [];

    /// <inheritdoc/>
    public override void Applied(LogMeaning meaning, ShardGenesis shard, ShardLogEntry step, bool took)
    {
        if (!took || step is not ShardLogEntry.SetAccess access)
        {
            return;
        }

        foreach (var page in AccessPages.Read(access.Version, access.Document)!)
        {
            if (!_pages.TryGetValue(page.Number, out var versions))
            {
                _pages.Add(page.Number, versions = []);
            }

            if (page.Version == (ulong)versions.Count + 1)
            {
                versions.Add(page.Content.ToArray());
            }
            else if (page.Version > (ulong)versions.Count || !page.Content.Span.SequenceEqual(versions[(int)page.Version - 1]))
            {
                throw Broken(
                    $"shard {shard.Shard} has another version {page.Version} of page {page.Number} of the users; "
                        + $"the newest was {versions.Count}");
            }
        }
    }
}
