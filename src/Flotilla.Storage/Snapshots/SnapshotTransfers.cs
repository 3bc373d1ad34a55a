using Flotilla.Raft;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// The current snapshot transfers of a node: at most one incoming per group, and one outgoing per group and receiver. A request
/// for another snapshot replaces the previous transfer. Not thread-safe.
/// </summary>
/// <param name="store">The snapshots.</param>
public sealed class SnapshotTransfers(SnapshotStore store)
{
    private readonly Dictionary<GroupId, SnapshotReceiver> _receivers = [];
    private readonly Dictionary<(GroupId Group, NodeId To), SnapshotSource> _sources = [];

    /// <summary>The source for sending a snapshot to a node.</summary>
    /// <exception cref="IOException">The file can't be opened.</exception>
    public SnapshotSource SourceFor(NodeId to, GroupId group, SnapshotMeta snapshot)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        if (_sources.TryGetValue((group, to), out var source))
        {
            if (source.Info.Id == snapshot.Id)
            {
                return source;
            }

            _sources.Remove((group, to));
            source.Dispose();
        }

        source = store.OpenSource(SnapshotInfo.Of(group, snapshot));
        _sources[(group, to)] = source;
        return source;
    }

    /// <summary>The receiver for the chunks of an incoming snapshot.</summary>
    /// <param name="group">The group.</param>
    /// <param name="snapshot">The snapshot.</param>
    /// <param name="beginning">Called with its size before the transfer starts. It may refuse the transfer by throwing.</param>
    /// <exception cref="IOException">The transfer can't start.</exception>
    public SnapshotReceiver ReceiverOf(GroupId group, SnapshotMeta snapshot, Action<long>? beginning = null)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        if (_receivers.TryGetValue(group, out var receiver))
        {
            if (receiver.Info.Id == snapshot.Id)
            {
                return receiver;
            }

            Forget(group)!.Abandon();
        }

        beginning?.Invoke(snapshot.Bytes);
        receiver = store.BeginReceive(group, snapshot.Index, snapshot.Term, snapshot.Id, snapshot.Bytes);
        _receivers[group] = receiver;
        return receiver;
    }

    /// <summary>Whether this is the current receiver of the group.</summary>
    public bool IsReceiving(GroupId group, SnapshotReceiver receiver) => _receivers.GetValueOrDefault(group) == receiver;

    /// <summary>Ends the incoming transfer of a group. Returns its receiver, which the caller now owns, or null.</summary>
    public SnapshotReceiver? Forget(GroupId group) => _receivers.Remove(group, out var receiver) ? receiver : null;

    /// <summary>Deletes an unneeded snapshot, or the received part of it.</summary>
    public void Drop(GroupId group, SnapshotMeta snapshot)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        EndTransfers(group, snapshot.Id);
        store.Drop(SnapshotInfo.Of(group, snapshot));
    }

    /// <summary>Deletes all snapshots of a group.</summary>
    public void Remove(GroupId group)
    {
        EndTransfers(group, snapshotId: null);
        store.Remove(group);
    }

    /// <summary>Ends all transfers.</summary>
    public void GiveUp()
    {
        foreach (var receiver in _receivers.Values)
        {
            receiver.Dispose();
        }

        foreach (var source in _sources.Values)
        {
            source.Dispose();
        }

        _receivers.Clear();
        _sources.Clear();
    }

    // Ends the group's transfers of one snapshot, or of all snapshots if the id is null.
    private void EndTransfers(GroupId group, ulong? snapshotId)
    {
        if (_receivers.TryGetValue(group, out var receiver) && IsSelected(receiver.Info))
        {
            Forget(group)!.Abandon();
        }

        var ended = _sources.Where(transfer => transfer.Key.Group == group && IsSelected(transfer.Value.Info)).ToArray();
        foreach (var (key, source) in ended)
        {
            _sources.Remove(key);
            source.Dispose();
        }

        bool IsSelected(SnapshotInfo info) => snapshotId is null || info.Id == snapshotId;
    }
}
