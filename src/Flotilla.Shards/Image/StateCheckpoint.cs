using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Image;

/// <summary>The data that a checkpoint writes to bring a replica's store on disk to the state after an entry.</summary>
/// <param name="Index">The index of the entry.</param>
/// <param name="Term">The term of the entry.</param>
/// <param name="Changes">The changed records and indexes.</param>
/// <param name="Head">The rest of the state.</param>
public sealed record StateCheckpoint(LogIndex Index, Term Term, StoreCheckpoint Changes, Head Head)
{
    /// <summary>The checkpoint that gives an imported snapshot its head. Its commit drops the replica's old store.</summary>
    /// <param name="machine">The state of the snapshot, whose records are in a new store.</param>
    /// <param name="configuration">The group's configuration in that state.</param>
    public static StateCheckpoint OfImport(StateMachine machine, Configuration configuration)
    {
        machine.Level = configuration.Level;
        var image = machine.TakeImage(ConfigurationCodec.Encode(configuration));
        return new StateCheckpoint(machine.LastApplied, machine.LastTerm, image.Changes!, new Head(image, machine, withEvents: false));
    }
}
