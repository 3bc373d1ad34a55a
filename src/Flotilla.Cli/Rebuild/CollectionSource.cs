using System.Buffers.Binary;
using System.Security.Cryptography;
using Flotilla.Server;
using Flotilla.Server.Requests;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.Rebuild;

/// <summary>A command that builds a part of a collection.</summary>
/// <param name="Name">The words before the key.</param>
/// <param name="Arguments">What follows the key.</param>
/// <param name="Options">Further words. They are not compared, since they depend on the time or on the release of Redis.</param>
internal readonly record struct BuildStep(string Name, ReadOnlyMemory<byte>[] Arguments, string Options = "");

/// <summary>A collection in a Redis, a backup or a cluster. It is read page by page, so it may be larger than memory.</summary>
/// <param name="Type">Its type.</param>
/// <param name="Key">Its key there.</param>
/// <param name="Ask">Runs a command there.</param>
internal sealed record CollectionSource(RecordType Type, byte[] Key, AskRedis Ask)
{
    private const int FirstCount = 16;
    private const int PageBytes = 256 << 10;

    /// <summary>Whether a reply is an error because another client has removed or replaced what was to be read.</summary>
    public static bool IsGone(RespReply reply) =>
        reply.Bytes.Span.StartsWith("WRONGTYPE"u8) || reply.Bytes.Span.StartsWith("NOGROUP"u8) || reply.Text is "ERR no such key";

    /// <summary>The commands that build it from nothing. None if it is gone.</summary>
    public IAsyncEnumerable<BuildStep> StepsAsync()
    {
        var name = Type switch { RecordType.List => "RPUSH", RecordType.Set => "SADD", RecordType.SortedSet => "ZADD", _ => "HSET" };
        return Type == RecordType.Stream ? new StreamSteps(this).ReadAsync() : ElementsAsync().Select(parts => new BuildStep(name, parts));
    }

    /// <summary>All elements. The size of one page decides how many the next one has.</summary>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>[]> ElementsAsync()
    {
        var count = FirstCount;
        for (var cursor = ElementPage.First; cursor is not null;)
        {
            (var elements, cursor, var error) = await ElementPage.ReadAsync(Ask, Type, Key, cursor, count);
            ThrowIfFailed(error);
            var bytes = 1L;
            foreach (var element in elements)
            {
                bytes += element.Sum(static part => (long)part.Length);
                yield return element;
            }

            count = (int)Math.Clamp((long)PageBytes * elements.Count / bytes, 1, Math.Min(8 * count, ElementPage.MaxCount));
        }
    }

    /// <summary>The items of the reply to a command about it. None if it is gone.</summary>
    public async Task<IReadOnlyList<RespReply>> AskAsync(string name, params ReadOnlyMemory<byte>[] arguments)
    {
        var reply = await Ask([.. ElementPage.Command(name, Key), .. arguments]);
        ThrowIfFailed(reply);
        return reply.Items;
    }

    /// <summary>A digest that is the same for equal collections, and 0 if it is gone; and the length of its longest string.</summary>
    public async Task<(UInt128 Digest, int LongestBytes)> DigestAsync()
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var (sum, longest, place) = (UInt128.Zero, 0, 0L);
        await foreach (var step in StepsAsync())
        {
            // Each server scans sets and hashes in an order of its own.
            hash.AppendData(BitConverter.GetBytes(Type is RecordType.Set or RecordType.Hash ? 0 : place++));
            foreach (var argument in step.Arguments)
            {
                hash.AppendData(BitConverter.GetBytes(argument.Length));
                hash.AppendData(argument.Span);
                longest = Math.Max(longest, argument.Length);
            }

            sum += BinaryPrimitives.ReadUInt128LittleEndian(hash.GetHashAndReset());
        }

        return (sum, longest);
    }

    private void ThrowIfFailed(RespReply? reply)
    {
        if (reply is { Kind: RespReplyKind.Error } && !IsGone(reply))
        {
            throw new CopyException($"{Printable.Field(Key)} can't be read: {Printable.Field(reply.Text)}");
        }
    }
}
