using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Cluster;

/// <summary>
/// The newest document of users and permissions that this process has heard of. One shard, the keeper, stores the document in its log, and
/// gossip spreads it in pages. Each shard's descriptor says which versions of the pages the shard has. The version known here never
/// decreases, except after <see cref="Forget"/>. Thread-safe.
/// </summary>
internal sealed class KnownAccess
{
    private readonly Lock _gate = new();
    private volatile Known _known = Known.Of(AccessPages.Empty, isKnown: false);
    private volatile ShardDescriptor? _keeper;
    private volatile bool _lacksPages;
    private bool _isForgotten;

    /// <summary>The newest document.</summary>
    public AccessState State => _known.State;

    /// <summary>The shard that keeps the document (<see cref="AccessHolders"/>); null while unknown.</summary>
    public ShardDescriptor? Keeper => _keeper;

    /// <summary>The keeper has the newest pages in its log. Otherwise they are only in the log of a retired shard, or were lost.</summary>
    public bool IsKept => !_lacksPages && State.Pages.AreCoveredBy(_keeper?.AccessVersions ?? []);

    /// <summary>Adopts newer pages of the document, once all pages that the shards' descriptors refer to have arrived.</summary>
    /// <param name="shards">All known shards, including retired ones.</param>
    /// <param name="pages">The pages that came without a descriptor.</param>
    /// <param name="knowsAllShards">
    /// Whether every slot has a known owner. If not, a missing version may only mean that this process has not heard of the keeper yet.
    /// </param>
    public void Learn(IReadOnlyList<ShardDescriptor> shards, AccessPages pages, bool knowsAllShards)
    {
        var keeper = AccessHolders.KeeperOf(shards);
        var isKeeperCertain = knowsAllShards || keeper is { AccessVersion: > 0 };
        _keeper = isKeeperCertain ? keeper : null;
        var document = AccessHolders.DocumentOf(shards, pages);
        _lacksPages = document is null;
        if (document is not null)
        {
            // The users are known if some shard has a document, or if the keeper is certain and has none. A descriptor at log index 0
            // does not prove that the keeper has none, because it was made from the flags of the first start, and not from the log.
            var isKnown = AccessHolders.NewestOf(shards) is not null || (knowsAllShards && keeper is { Version.Index: > 0 });
            Adopt(document, isKnown);
        }
    }

    /// <summary>Records that no document of users exists, as reported by the leader of the shard that would store it.</summary>
    public void LearnOfNone() => Adopt(AccessPages.Empty, isKnown: true);

    /// <summary>
    /// Lets the next news replace the document, whatever its version. That is needed if the data directory was found to belong to another
    /// process, and perhaps to another cluster, and for <see cref="LostNews"/>.
    /// </summary>
    public void Forget()
    {
        lock (_gate)
        {
            _isForgotten = true;
        }
    }

    private void Adopt(AccessPages pages, bool isKnown)
    {
        Known before;
        lock (_gate)
        {
            before = _known;
            var state = before.State;
            if (_isForgotten)
            {
                state = new AccessState(AccessPages.Empty, IsKnown: false, default);
            }

            var next = state.Pages.With(pages.Present);
            var hasNewPages = !ReferenceEquals(next, state.Pages);
            var becomesKnown = isKnown && !state.IsKnown;
            if (!_isForgotten && !hasNewPages && !becomesKnown)
            {
                return;
            }

            _isForgotten = false;
            _known = Known.Of(next, state.IsKnown || isKnown);
        }

        // Waiters continue on the thread pool, because this thread is publishing the routing table.
        _ = Machine.Current.CancelAsync(before.Superseded);
    }

    private sealed record Known(AccessState State, CancellationTokenSource Superseded)
    {
        public static Known Of(AccessPages pages, bool isKnown)
        {
            var superseded = new CancellationTokenSource();
            return new Known(new AccessState(pages, isKnown, superseded.Token), superseded);
        }
    }
}
