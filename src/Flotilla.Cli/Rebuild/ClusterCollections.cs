using System.Text;
using Flotilla.Cli.Load;
using Flotilla.Client;
using Flotilla.Server;
using Flotilla.Shards.Redis;
using Flotilla.Topology;
using Flotilla.Wire.Resp;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Cli.Rebuild;

/// <summary>Builds collections in a cluster with Redis commands, and reads them. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>The first transaction deletes its key first. So it may be repeated.</item>
/// <item>Each further one requires the version that the one before has written. So none runs twice, and none is missing. If the version
/// differs, as after a lost answer, the collection begins anew.</item>
/// <item>A collection that needs several grows under a <see cref="PartialKeyOf">partial key</see>, which expires. It is renamed when all
/// commands have succeeded.</item>
/// </list>
/// </remarks>
/// <param name="client">The cluster.</param>
/// <param name="budget">Decides how long to repeat a request.</param>
internal sealed class ClusterCollections(FlotillaClient client, RetryBudget budget)
{
    /// <summary>How many collections to work on at a time.</summary>
    public const int AtOnce = 32;

    private const int MaxAttempts = 10;
    private const int MaxSteps = 900;
    private const int MaxBytes = 256 << 10;
    private const int ArgumentBytes = 16;
    private const int PartialLifeMs = 3_600_000;
    private const int PartialPrefixBytes = 1024;

    /// <summary>A key in the same slot that begins alike, so that the same rights hold. A later run finds the same one.</summary>
    public static byte[] PartialKeyOf(byte[] key)
    {
        for (var (slot, number) = (KeySlot.Of(key), Crc32C.Compute(0, key)); ; number++)
        {
            var suffix = Encoding.ASCII.GetBytes($".partial-{number:x8}");
            byte[] partial = [.. key.AsSpan(0, Math.Min(key.Length, PartialPrefixBytes)), .. suffix];
            if (KeySlot.Of(partial) == slot)
            {
                return partial;
            }
        }
    }

    /// <summary>The collection under a key.</summary>
    public CollectionSource Open(RecordType type, byte[] key, CancellationToken stop) => new(type, key, async command =>
    {
        var result = await SendAsync(key, [command], null, stop);
        return result.Error is not { } error ? RespReplyReader.ReadAll(result.Value.Span)[0]
            : throw new CopyException($"Flotilla refuses to read {Printable.Field(key)}: {error.Message} ({error.Code})");
    });

    /// <summary>Replaces a record by a copy of a collection. Returns null, or why the cluster refuses it.</summary>
    /// <exception cref="CopyException">The source can't be read, or the cluster has not answered for too long.</exception>
    public async Task<CallError?> BuildAsync(CollectionSource source, byte[] key, long expiresAtMs, CancellationToken stop)
    {
        for (var (attempt, most) = (1, MaxSteps); ; attempt++)
        {
            var error = await TryBuildAsync(source, key, expiresAtMs, most, stop);
            if (error?.Code is "bad_request" && error.Message.Contains("16 MiB", StringComparison.Ordinal) && most > 1)
            {
                most /= 30; // Short elements between long ones may exceed the limits of a command.
            }
            else if (error?.Code is not "version_mismatch" || attempt >= MaxAttempts)
            {
                return error;
            }
        }
    }

    private static IEnumerable<ReadOnlyMemory<byte>[]> CommandsOf(RecordType type, byte[] key, List<BuildStep> steps) =>
        type == RecordType.Stream || steps.Count == 0
            ? steps.Select(ReadOnlyMemory<byte>[] (step) => [.. Command(step.Name, key), .. step.Arguments, .. Words(step.Options)])
            : [[.. Command(steps[0].Name, key), .. steps.SelectMany(static step => step.Arguments)]];

    private static async IAsyncEnumerable<(List<BuildStep> Steps, bool IsLast)> PartsAsync(CollectionSource source, int most)
    {
        var (part, bytes) = (new List<BuildStep>(), 0L);
        await foreach (var step in source.StepsAsync())
        {
            var size = source.Key.Length + step.Arguments.Sum(static argument => (long)argument.Length + ArgumentBytes);
            if (part.Count == most || (part.Count > 0 && bytes + size > MaxBytes))
            {
                yield return (part, false);
                (part, bytes) = ([], 0);
            }

            part.Add(step);
            bytes += size;
        }

        yield return (part, true);
    }

    private async Task<CallError?> TryBuildAsync(CollectionSource source, byte[] key, long expiresAtMs, int most, CancellationToken stop)
    {
        var expire = expiresAtMs == 0 ? Command("PERSIST", key) : Command("PEXPIREAT", key, $"{expiresAtMs}");
        var (target, version) = (key, default(string));
        await foreach (var (steps, isLast) in PartsAsync(source, most))
        {
            target = version is null && !isLast ? PartialKeyOf(key) : target;
            var commands = CommandsOf(source.Type, target, steps)
                .Append(target == key ? expire : Command("PEXPIRE", target, $"{PartialLifeMs}"));
            var result = await SendAsync(key, version is null ? commands.Prepend(Command("DEL", target)) : commands, version, stop);
            version = result.Error is null ? result.Version ?? version : version;
            if (ErrorOf(result) is { } error)
            {
                // The other commands of a transaction take effect in spite of an error.
                _ = version is null ? default : await SendAsync(key, [Command("DEL", target)], version, stop);
                return error;
            }
        }

        return target == key ? null : ErrorOf(await SendAsync(key, [[.. Command("RENAME", target), key], expire], version, stop));

        static CallError? ErrorOf(GetResult result) => result.Error
            ?? RespReplyReader.ReadAll(result.Value.Span).Where(static reply => reply.Kind == RespReplyKind.Error)
                .Select(static reply => new CallError("bad_request", Printable.Field(reply.Text), 0)).FirstOrDefault();
    }

    private async Task<GetResult> SendAsync(
        byte[] key, IEnumerable<ReadOnlyMemory<byte>[]> commands, string? version, CancellationToken stop)
    {
        using var body = new RespWriter();
        foreach (var command in commands)
        {
            body.WriteArrayHeader(command.Length);
            Array.ForEach(command, word => body.WriteBulkString(word.Span));
        }

        // A node would close the connection while a body of many megabytes is being sent.
        if (body.Unsent.Length > RedisBatch.MaxBytes)
        {
            return new GetResult(CallOutcome.Failed, default, null, new CallError("too_large", "an element has over 4 MiB", 0));
        }

        while (budget.Failure is null)
        {
            stop.ThrowIfCancellationRequested();
            var result = await client.SendRedisAsync(key, body.Unsent, version, CancellationToken.None);
            if (result.Error is null || !budget.Retries(result.Outcome, result.Error))
            {
                budget.Stored();
                return result;
            }
        }

        throw new CopyException(budget.Failure.Message, budget.Failure.ExitCode);
    }
}
