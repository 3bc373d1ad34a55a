using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Snapshots;

namespace Flotilla.Storage.Records;

/// <summary>A replica's state machine after it was loaded from a checkpoint or a snapshot. The records themselves stay on disk.</summary>
/// <param name="Meta">The snapshot or checkpoint that it came from.</param>
/// <param name="Machine">The state machine. The caller that loaded the state owns it.</param>
/// <param name="Store">The replica's records on disk, with their cache.</param>
/// <param name="Configuration">The group's configuration at that index.</param>
public sealed record LoadedState(SnapshotMeta Meta, StateMachine Machine, CachedStore Store, Configuration Configuration)
{
    /// <summary>The checkpoint from which a group's log continues after a start; null if the log needs none.</summary>
    /// <exception cref="IOException">The state is damaged, or older than the log's beginning.</exception>
    public static LoadedState? Recover(RecordStores stores, GroupId group, RaftRecovery log)
    {
        ArgumentNullException.ThrowIfNull(stores);
        ArgumentNullException.ThrowIfNull(log);
        if (stores.Recover(group, log.Base.Index) is not { } state)
        {
            return null;
        }

        var store = new CachedStore(state.Store, stores.Slabs, state.Sizes);
        var name = $"The checkpoint of group {group}";
        try
        {
            return Of(new SnapshotMeta(state.Index, state.Term), Head.Read(stores.HeadOf(state), store), store, name);
        }
        catch (MalformedImageException e)
        {
            throw Unreadable(name, e.Message);
        }
    }

    /// <summary>Checks that an image was read completely and has the expected index, and returns its state.</summary>
    internal static LoadedState Of(SnapshotMeta meta, ImageReader image, CachedStore store, string name)
    {
        if (!image.IsComplete || image.Machine.LastApplied != meta.Index)
        {
            throw Unreadable(name, "the image in it is cut short or is of another index");
        }

        var configuration = ConfigurationCodec.Decode(image.Configuration.Span)
            ?? throw Unreadable(name, "the configuration in it can't be read");
        return new(meta, image.Machine, store, configuration);
    }

    internal static SnapshotFormatException Unreadable(string name, string what) => new(
        $"{name} can't be used: {what}. It was written by a newer or a broken program. Run the release that wrote it. "
        + $"Or else: {Rebuilding.Advice}");
}
