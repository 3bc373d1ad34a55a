using Flotilla.Topology.Access;

namespace Flotilla.Node;

/// <summary>
/// The users of the cluster and their permissions: one versioned document, which the log of one shard stores for the whole cluster. This
/// interface does not parse the document's pages. Thread-safe.
/// </summary>
public interface IAccess
{
    /// <summary>The newest version that this process knows.</summary>
    AccessState State { get; }

    /// <summary>
    /// Milliseconds since a majority of the shard that keeps the document last confirmed to this process that it has the newest
    /// version; <see cref="double.PositiveInfinity"/> before the first time.
    /// </summary>
    double AgeMs { get; }

    /// <summary>Begins to ask for confirmations, which <see cref="AgeMs"/> needs.</summary>
    void MeasureAge();

    /// <summary>The nodes that do not answer this process, which may be why it does not know the document.</summary>
    IReadOnlyList<Raft.NodeId> Silent => [];

    /// <summary>Whether a node is a member of some shard, as far as this process knows.</summary>
    bool IsMember(string node) => false;

    /// <summary>
    /// Replaces pages of the document if its version is still <paramref name="version"/>. Otherwise the answer is
    /// <see cref="Wire.Peers.ChangeCode.Refused"/>, and nothing was changed.
    /// </summary>
    /// <param name="version">The version that the change was made from.</param>
    /// <param name="change">
    /// The new pages (<see cref="AccessPages"/>), each one version above the present one; at most <see cref="AccessPages.MaxChangeBytes"/>.
    /// </param>
    /// <param name="timeout">How long to wait until it is committed and known here.</param>
    Task<ChangeAnswer> ReplaceAsync(ulong version, ReadOnlyMemory<byte> change, TimeSpan timeout);
}

/// <summary>A version of the document of users and permissions. Immutable.</summary>
/// <param name="Pages">Its pages; none before the first change.</param>
/// <param name="IsKnown">
/// False while this process has neither heard from the shard that keeps the document nor stored an earlier answer. Then nobody may
/// rely on the version.
/// </param>
/// <param name="Superseded">Cancelled when this process learns of a newer version.</param>
public sealed record AccessState(AccessPages Pages, bool IsKnown, CancellationToken Superseded)
{
    /// <summary>The version of the document: 0 before the first change, and higher after each change.</summary>
    public ulong Version => Pages.Version;
}
