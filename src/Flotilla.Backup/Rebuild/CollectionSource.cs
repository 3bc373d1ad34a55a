using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Redis;
using Flotilla.Redis.Streams;
using Flotilla.Server;
using Flotilla.Server.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Backup.Rebuild;

/// <summary>Reads a collection from a Redis server or a Flotilla cluster with Redis commands.</summary>
/// <param name="Type">The collection's type.</param>
/// <param name="Key">The collection's key on the server.</param>
/// <param name="Call">Runs a command on the server.</param>
internal sealed record CollectionSource(RecordType Type, byte[] Key, RedisCall Call) : ICollectionSource
{
    private const int FirstPageElements = 16;
    private const int PendingPageSize = 200;
    private const int PageBytes = 256 << 10;

    /// <summary>
    /// Whether to count a group's consumers instead of listing them. The count is returned as the only name, which is enough for a digest.
    /// </summary>
    public bool CountsConsumers { get; init; }

    /// <summary>Whether to leave out the elements. The digest of a stream then covers only its counters and consumer groups.</summary>
    public bool SkipsElements { get; init; }

    /// <summary>The clock with which the TTLs of a hash's fields become expiry times; null if the fields can't have TTLs.</summary>
    public TimeProvider? FieldClock { get; init; }

    /// <summary>Whether the fields of a hash are read with their expiry times.</summary>
    public bool ReadsTtls => FieldClock is not null;

    /// <summary>Whether a reply is an error because another client has removed or replaced what was to be read.</summary>
    public static bool IsGone(RespReply reply) =>
        reply.Bytes.Span.StartsWith("WRONGTYPE"u8) || reply.Bytes.Span.StartsWith("NOGROUP"u8) || reply.Text is "ERR no such key";

    /// <summary>Reads all elements page by page. The number of elements in a page adapts, so that a page has about 256 KiB.</summary>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>[]> ElementsAsync()
    {
        var count = FirstPageElements;
        var cursor = SkipsElements ? null : ElementPage.First;
        while (cursor is not null)
        {
            var (elements, nextCursor, error) = await ElementPage.ReadAsync(Call, Type, Key, cursor, count);
            ThrowIfFailed(error);
            cursor = nextCursor;
            var bytes = 1L; // Starts at 1, so that an empty page causes no division by zero.
            foreach (var element in ReadsTtls ? await WithExpiriesAsync(elements) : elements)
            {
                bytes += element.Sum(static part => (long)part.Length);
                yield return element;
            }

            // Size the next page by the average element of this page, but let it grow at most eightfold.
            var fittingCount = (long)PageBytes * elements.Count / bytes;
            count = (int)Math.Clamp(fittingCount, 1, Math.Min(8 * count, ElementPage.MaxCount));
        }
    }

    /// <summary>The expiry time of each field of a hash: 0 for never, and null for a missing field.</summary>
    public async Task<long?[]> ExpiriesAsync(List<ReadOnlyMemory<byte>> names)
    {
        // A time to live does not depend on the clock of Redis, which may differ from Flotilla's.
        var timesToLive = await RequestAsync("HPTTL", [.. ElementPage.Words($"FIELDS {names.Count}"), .. names]);
        var nowMs = FieldClock!.UtcMs();
        return [.. names.Select((_, index) => timesToLive.ElementAtOrDefault(index)?.Integer switch
        {
            -1 => 0,
            >= 0 and var ms => nowMs + ms,
            _ => (long?)null,
        })];
    }

    /// <inheritdoc/>
    public async Task<StreamState?> StreamAsync()
    {
        var fields = await RequestAsync("XINFO STREAM");
        if (Field(fields, "last-generated-id") is not { } last)
        {
            return null;
        }

        var maxDeletedId = Field(fields, "max-deleted-entry-id")?.Text ?? "0-0";
        return new(Field(fields, "length")!.Integer, last.Text, Field(fields, "entries-added")?.Integer, maxDeletedId);
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<GroupState> GroupsAsync()
    {
        foreach (var group in ByName(await RequestAsync("XINFO GROUPS")))
        {
            // -1 means that the number of entries read is unknown.
            var read = Field(group.Items, "entries-read") is { Kind: RespReplyKind.Integer } count ? count.Integer : -1;
            yield return new(NameOf(group), Field(group.Items, "last-delivered-id")!.Text, read);
        }
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>> ConsumersAsync(GroupState group)
    {
        if (CountsConsumers)
        {
            var found = (await RequestAsync("XINFO GROUPS")).FirstOrDefault(other => NameOf(other).Span.SequenceEqual(group.Name.Span));
            yield return BitConverter.GetBytes(Field(found?.Items ?? [], "consumers")?.Integer ?? 0);
            yield break;
        }

        foreach (var consumer in ByName(await RequestAsync("XINFO CONSUMERS", group.Name)))
        {
            yield return NameOf(consumer);
        }
    }

    /// <summary>The pending entries of a group, up to its current last one.</summary>
    public async IAsyncEnumerable<PendingState> PendingAsync(GroupState group)
    {
        // "+" stands for the highest possible ID.
        var last = CountsConsumers ? "+" : await LastPendingAsync(group);
        if (last is null)
        {
            yield break;
        }

        var from = ElementPage.First;
        while (from is not null)
        {
            // Each entry of the reply is [ID, consumer, idle milliseconds, deliveries].
            var page = await RequestAsync("XPENDING", [group.Name, .. ElementPage.Words($"{from} {last} {PendingPageSize}")]);
            foreach (var entry in page.Select(static entry => entry.Items))
            {
                yield return new(Id: entry[0].Text, Consumer: entry[1].Bytes, Deliveries: entry[3].Integer, $"IDLE {entry[2].Integer}");
            }

            from = page.Count < PendingPageSize ? null : ElementPage.IdAfter(page[^1].Items[0].Text);
        }
    }

    /// <summary>
    /// Returns a digest, which is equal for equal collections and 0 for one that no longer exists, and the length of the collection's
    /// longest string. The digest leaves out the hash fields that have a TTL.
    /// </summary>
    public async Task<(UInt128 Digest, int LongestBytes)> DigestAsync()
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var sum = UInt128.Zero;
        var longest = 0;
        var position = 0L;
        var isUnordered = Type is RecordType.Set or RecordType.Hash;
        await foreach (var step in BuildStep.AllOf(this))
        {
            longest = step.Arguments.Select(static argument => argument.Length).Append(longest).Max();
            if (!step.ExpiresAtMs.IsEmpty)
            {
                continue;
            }

            // The digest is the sum of a hash for each step. That hash includes the step's position, except in sets and hashes, which each
            // server scans in an order of its own.
            hash.AppendData(BitConverter.GetBytes(isUnordered ? 0 : position));
            position++;
            foreach (var argument in step.Arguments)
            {
                hash.AppendData(BitConverter.GetBytes(argument.Length));
                hash.AppendData(argument.Span);
            }

            sum += BinaryPrimitives.ReadUInt128LittleEndian(hash.GetHashAndReset());
        }

        return (sum, longest);
    }

    /// <summary>The value of a field in a reply that alternates names and values; null if the field is missing.</summary>
    private static RespReply? Field(IReadOnlyList<RespReply> pairs, string name) =>
        pairs.Chunk(2).FirstOrDefault(pair => pair[0].Text == name)?[^1];

    private static ReadOnlyMemory<byte> NameOf(RespReply map) => Field(map.Items, "name")!.Bytes;

    private static IEnumerable<RespReply> ByName(IReadOnlyList<RespReply> maps) =>
        maps.OrderBy(static map => Encoding.Latin1.GetString(NameOf(map).Span), StringComparer.Ordinal);

    // Adds the expiry time to each field that has one, and leaves out the fields that have gone since the page was read.
    private async Task<List<ReadOnlyMemory<byte>[]>> WithExpiriesAsync(List<ReadOnlyMemory<byte>[]> fields)
    {
        var expiries = fields.Count == 0 ? [] : await ExpiriesAsync(fields.ConvertAll(static field => field[0]));
        return [.. fields.Zip(expiries)
            .Where(static pair => pair.Second is not null)
            .Select(static pair => pair.Second == 0 ? pair.First : [.. pair.First, .. ElementPage.Words($"{pair.Second}")])];
    }

    // The reply is [count, lowest ID, highest ID, consumers]. Returns the highest ID, or null if nothing is pending.
    private async Task<string?> LastPendingAsync(GroupState group) =>
        await RequestAsync("XPENDING", group.Name) is [{ Integer: > 0 }, _, var last, _] ? last.Text : null;

    /// <summary>Runs a command on the collection, and returns the items of the reply; none if the collection no longer exists.</summary>
    private async Task<IReadOnlyList<RespReply>> RequestAsync(string name, params ReadOnlyMemory<byte>[] arguments)
    {
        var reply = await Call([.. ElementPage.Command(name, Key), .. arguments]);
        ThrowIfFailed(reply);
        return reply.Items;
    }

    private void ThrowIfFailed(RespReply? reply)
    {
        if (reply is { Kind: RespReplyKind.Error } && !IsGone(reply))
        {
            throw new CopyException($"{Printable.Field(Key)} can't be read: {Printable.Field(reply.Text)}");
        }
    }
}
