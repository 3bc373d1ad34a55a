using System.Text;
using Flotilla.Client;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Backup.Rebuild;

/// <summary>One transaction of a build: its commands, and the collection's key when the transaction begins.</summary>
internal sealed record BuildPart(byte[] Key, List<ReadOnlyMemory<byte>[]> Commands)
{
    /// <summary>Whether the commands exceed the fixed limits of a transaction, so that every node would refuse them.</summary>
    public bool IsTooLarge => Commands.Sum(static command => command.Length) > RedisBatch.MaxArguments
        || Commands.Sum(static command => command.Sum(static word => (long)word.Length)) > RedisBatch.MaxBytes;
}

/// <summary>
/// The Redis transactions with which <see cref="ClusterCollections"/> replaces a record by a copy of a collection. A small collection needs
/// one transaction. A larger one is built under a temporary "partial" key and then renamed, so that clients never see half of it.
/// </summary>
/// <param name="source">The collection.</param>
/// <param name="key">The key of the copy.</param>
/// <param name="expiresAtMs">When the copy expires; 0 for never.</param>
/// <param name="maxKeyBytes">The longest key that the cluster accepts.</param>
internal sealed class BuildPlan(ICollectionSource source, byte[] key, long expiresAtMs, int maxKeyBytes)
{
    /// <summary>The maximum number of steps in a transaction. A step adds one element, or one piece of a stream's state.</summary>
    public const int MaxSteps = 900;

    private const int MaxBytes = 256 << 10;

    // What each argument counts towards MaxBytes in addition to its own length.
    private const int ArgumentBytes = 16;

    // The time to live of a temporary key, so that an interrupted build leaves nothing behind.
    private const int PartialTtlMs = 3_600_000;
    private const int ShortestPartialKey = 12;

    // The default of --max-key, which is long enough for the longest prefix of a permission.
    private const int LongestPartialKey = 4 << 10;

    /// <summary>
    /// The temporary key under which a collection is built. It has the same slot and prefix as the final key, so that the same permissions
    /// apply. A later run derives the same key.
    /// </summary>
    public static byte[] PartialKeyOf(byte[] key, int maxKeyBytes)
    {
        var slot = KeySlot.Of(key);
        var maxLength = Math.Clamp(maxKeyBytes, ShortestPartialKey, LongestPartialKey);

        // Try one suffix after another until the key hashes to the right slot. Key and suffix are cut to fit the length limit.
        for (var number = Crc32C.Compute(0, key); ; number++)
        {
            var suffix = Encoding.ASCII.GetBytes($".partial-{number:x8}");
            var excessSuffixBytes = Math.Max(0, suffix.Length - maxLength);
            suffix = suffix[excessSuffixBytes..];
            var keptKeyBytes = Math.Min(key.Length, maxLength - suffix.Length);
            byte[] partial = [.. key.AsSpan(0, keptKeyBytes), .. suffix];
            if (KeySlot.Of(partial) == slot)
            {
                return partial;
            }
        }
    }

    /// <summary>Reads the source, and returns the transactions in their order.</summary>
    public async IAsyncEnumerable<BuildPart> PartsAsync(int maxSteps = MaxSteps)
    {
        var finalExpiry = expiresAtMs == 0 ? Command("PERSIST", key) : Command("PEXPIREAT", key, $"{expiresAtMs}");

        // The key under which the collection is built. It is chosen with the first batch, which shows whether more will follow.
        byte[]? target = null;
        var isMarkedUnfinished = false;
        await foreach (var (steps, isLast) in BatchesAsync(maxSteps))
        {
            var commands = new List<ReadOnlyMemory<byte>[]>();
            if (target is null)
            {
                target = isLast ? key : PartialKeyOf(key, maxKeyBytes);
                commands.Add(Command("DEL", target));
            }

            // The mark keeps the version of the partial key unchanged while its fields expire, and keeps the key from becoming empty.
            if (target != key && !isMarkedUnfinished && steps.Exists(static step => !step.ExpiresAtMs.IsEmpty))
            {
                commands.Add([.. Command("HSET", target), RecordTypes.UnfinishedHashField, default]);
                isMarkedUnfinished = true;
            }

            commands.AddRange(CommandsOf(target, steps));
            var setExpiry = target == key ? finalExpiry : Command("PEXPIRE", target, $"{PartialTtlMs}");

            // An entry of a stream may need all arguments of a transaction. The partial key then keeps its earlier expiry.
            if (commands.Sum(static command => command.Length) + setExpiry.Length <= RedisBatch.MaxArguments)
            {
                commands.Add(setExpiry);
            }

            yield return new(target, commands);
        }

        // A collection that was built under the partial key gets its final key and its real expiry in one last transaction.
        if (target != key)
        {
            ReadOnlyMemory<byte>[] rename = [.. Command("RENAME", target), key];
            ReadOnlyMemory<byte>[] removeMark = [.. Command("HDEL", key), RecordTypes.UnfinishedHashField];
            yield return new(target!, isMarkedUnfinished ? [rename, removeMark, finalExpiry] : [rename, finalExpiry]);
        }
    }

    /// <summary>
    /// The commands for a batch. Except in a stream, all steps have the same command, so they are merged into one. The expiry times of a
    /// hash's fields follow, and delete the fields whose time is over.
    /// </summary>
    private IEnumerable<ReadOnlyMemory<byte>[]> CommandsOf(byte[] target, List<BuildStep> steps)
    {
        if (source.Type == RecordType.Stream || steps.Count == 0)
        {
            return steps.Select(step => step.CommandFor(target));
        }

        ReadOnlyMemory<byte>[] merged = [.. Command(steps[0].Name, target), .. steps.SelectMany(static step => step.Arguments)];
        var expiries = steps.Where(static step => !step.ExpiresAtMs.IsEmpty).Select(ReadOnlyMemory<byte>[] (step) =>
            [.. Command("HPEXPIREAT", target), step.ExpiresAtMs, .. Words("FIELDS 1"), step.Arguments[0]]);
        return [merged, .. expiries];
    }

    private async IAsyncEnumerable<(List<BuildStep> Steps, bool IsLast)> BatchesAsync(int maxSteps)
    {
        var batch = new List<BuildStep>();
        var bytes = 0L;
        await foreach (var step in BuildStep.AllOf(source))
        {
            var size = key.Length + step.Arguments.Concat(step.BeforeKey ?? []).Sum(static word => (long)word.Length + ArgumentBytes);
            if (batch.Count == maxSteps || (batch.Count > 0 && bytes + size > MaxBytes))
            {
                yield return (batch, false);
                batch = [];
                bytes = 0;
            }

            batch.Add(step);
            bytes += size;
        }

        yield return (batch, true);
    }
}
