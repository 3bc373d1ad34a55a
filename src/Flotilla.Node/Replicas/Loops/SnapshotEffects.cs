using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Passes a replica's requests for snapshot work to the threads that do it. A snapshot is sent either as a stream, read directly from the
/// records, or as a file. Called on the replica's loop.
/// </summary>
internal static class SnapshotEffects
{
    /// <summary>Carries out an effect. False if it is not about a snapshot.</summary>
    public static bool TryCarry(LoopServices services, HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.ReadStream read:
                services.Outgoing.Read(hosted, read);
                return true;
            case Effect.CloseStream close:
                services.Outgoing.Close(hosted, close.Id);
                return true;
            case Effect.ImportChunk chunk:
                services.Incoming.Import(hosted, chunk);
                return true;
            case Effect.EndImport:
                services.Incoming.End(hosted);
                return true;
            case Effect.ReadSnapshot read:
                services.Snapshots.Read(hosted, read);
                return true;
            case Effect.StoreSnapshot store:
                services.Snapshots.Store(hosted, store);
                return true;
            case Effect.DropSnapshot drop:
                services.Snapshots.Drop(hosted, drop.Snapshot);
                return true;
            default:
                return false;
        }
    }

    /// <summary>Begins the stream or file of a flush. Call it before that flush's checkpoint is written.</summary>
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

        if (output.Image is { } image)
        {
            services.Snapshots.Write(hosted, image);
        }
    }

    /// <summary>Ends the streams of a replica that is gone.</summary>
    public static void EndStreams(LoopServices services, HostedReplica hosted)
    {
        services.Outgoing.Remove(hosted);
        services.Incoming.End(hosted);
    }
}
