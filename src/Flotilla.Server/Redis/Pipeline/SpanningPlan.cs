using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Collects the commands with keys in several slots from one round of a pipeline, that is, from the commands that are sent together. Each
/// write becomes a transaction. All reads share one request, and so see the same point in time.
/// </summary>
internal sealed class SpanningPlan
{
    private static readonly byte[] MSet = "MSET"u8.ToArray();

    private int _writtenKeys;

    /// <summary>The index of each write among the planned commands, and its transaction.</summary>
    public List<(int Index, Command Request)> Writes { get; } = [];

    /// <summary>The index of each read among the planned commands.</summary>
    public List<int> Reads { get; } = [];

    /// <summary>The keys of all reads.</summary>
    public List<ReadOnlyMemory<byte>> ReadKeys { get; } = [];

    /// <summary>Whether eviction counts the reads as uses of their keys. They share a request, so they must all agree in this.</summary>
    public bool ReadsAreUses { get; private set; }

    /// <summary>True if the plan has at least one read.</summary>
    public bool HasReads => Reads.Count > 0;

    /// <summary>
    /// Whether a command can run across slots. Mode and format level are left to the shards to check, because this node's information may
    /// be stale.
    /// </summary>
    public static bool Allows(ClientState client, in QueuedCommand command) =>
        command.Data.MaySpanSlots && client.SpansSlots && client.HasUsualSizes(in command);

    /// <summary>Adds a command. False if the round already has too many keys, or has reads that this read can't join.</summary>
    public bool TryAdd(ClientState client, int index, in QueuedCommand command)
    {
        var keysSoFar = ReadKeys.Count + _writtenKeys;
        if (keysSoFar > 0 && keysSoFar + command.Keys > ScanRequest.MaxKeys)
        {
            return false;
        }

        var arguments = command.Arguments();
        if (!command.Data.IsWrite)
        {
            var isUse = command.Data.CountsAsUse(client.IsNoTouch);
            if (HasReads && isUse != ReadsAreUses)
            {
                return false;
            }

            ReadsAreUses = isUse;
            Reads.Add(index);
            ReadKeys.AddRange(command.Data.KeysOf(arguments));
            return true;
        }

        // MSETNX is sent as an MSET with the condition that all its keys are absent.
        (ReadOnlyMemory<byte>, Version)[] absent = [];
        if (command.Data.Name == "msetnx")
        {
            absent = [.. command.Data.KeysOf(arguments).Select(static key => (key, Version.None))];
            arguments[0] = MSet;
        }

        Writes.Add((index, RedisBatch.Of([arguments], absent, client.HeadOf(BatchForm.Transaction))));
        _writtenKeys += command.Keys;
        return true;
    }
}
