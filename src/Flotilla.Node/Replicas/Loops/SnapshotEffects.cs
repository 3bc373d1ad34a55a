using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Passes a replica's requests for snapshot streams to the threads that serve them. Called on the replica's loop.</summary>
internal static class SnapshotEffects
{
    /// <summary>Whether an effect is about a snapshot. Every effect is named, so a new one does not compile until it has a place.</summary>
    public static bool Includes(Effect effect) => effect switch
    {
        Effect.ReadStream or Effect.CloseStream or Effect.ImportChunk or Effect.EndImport => true,

        // EffectBatch carries these out.
        Effect.Persist or Effect.Send or Effect.Fetch or Effect.DropEntries or Effect.RoleChanged or Effect.ConfigurationChanged => false,

        // The replica deals with these itself.
        Effect.Commit or Effect.ReadReady or Effect.ReadFailed => false,
    };

    /// <summary>Carries out an effect that is about a snapshot.</summary>
    public static void Carry(LoopServices services, HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.ReadStream read:
                services.Outgoing.Read(hosted, read);
                break;
            case Effect.CloseStream close:
                services.Outgoing.Close(hosted, close.Id);
                break;
            case Effect.ImportChunk chunk:
                services.Incoming.Import(hosted, chunk);
                break;
            case Effect.EndImport:
                services.Incoming.End(hosted);
                break;
        }
    }

    /// <summary>Begins the stream of a flush. Call it before that flush's checkpoint is written.</summary>
    public static void Carry(LoopServices services, HostedReplica hosted, ReplicaOutput output)
    {
        if (output.ReplacedStore is { } replaced)
        {
            services.Records.Abandon(replaced);
        }

        if (output.Stream is { } stream)
        {
            services.Outgoing.Open(hosted, stream);
        }
    }

    /// <summary>Ends the streams of a replica that is gone.</summary>
    public static void EndStreams(LoopServices services, HostedReplica hosted)
    {
        services.Outgoing.Remove(hosted);
        services.Incoming.End(hosted);
    }
}
