using System.Buffers;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Watching;

namespace Flotilla.Shards.Image;

/// <summary>
/// The metadata that a checkpoint saves beside the records on disk: all of a replica's state that is neither a record nor an index, such as
/// its sessions, idempotency keys and slot ownership. A replica restarts from its head without reading any records. Immutable.
/// <para>A head is encoded as a sequence of byte strings, called <em>parts</em>. The first parts are the blocks of an <em>image</em>, which
/// is the snapshot format, without the records. A <em>section</em> holds the parts for one page of idempotency keys or one segment of watch
/// events. It has an ID, so that a checkpoint can tell which sections are unchanged.</para>
/// </summary>
/// <remarks><code>
/// head   = the blocks of an image without records (ImageFormat), then parts of these kinds:
/// staged = 1:u8  source:varint  begin:varint  records:varint  digest:u128 for each slot      (one for each undecided incoming move)
///          highestKey:bytes                                                                  (may be left out)
/// events = 2:u8  through:varint  next:varint  segment:bytes  longValue:bytes                 (oldest first; may be left out)
/// counts = 4:u8  bytes, which are:  slots:varint  (slot:varint  records:varint  bytes:varint) for each  database …
/// keys   = 5:u8  a block of KeyBlocks, from its kind on        (below format level 9, the keys are in the image)
/// quotas = 6:u8  a PrefixCount for each quota of the table     (only if there are quotas)
/// database = slot:varint  name:bytes (empty: all others of the slot)  records:varint  expiring:varint  bytes:varint
/// </code></remarks>
public sealed class Head
{
    private const byte StagedPart = 1;
    private const byte EventsPart = 2;
    private const byte CountsPart = 4;
    private const byte KeysPart = 5;
    private const byte QuotasPart = 6;

    private readonly StateImage _image;
    private readonly (MoveId Id, long Records, UInt128[] Digests, byte[]? HighestKey)[] _staged;
    private readonly List<SavedEvents> _events;
    private readonly byte[] _counts;
    private readonly byte[]? _quotas;

    internal Head(StateImage image, StateMachine machine, bool withEvents, long maxEventBytes = long.MaxValue)
    {
        _image = image;
        _counts = machine.Store.Counts.ToArray();
        var moves = machine.Ownership.Incoming.Where(static move => move.IsUndecided);
        _staged = [.. moves.Select(static move => (move.Id, move.StagedRecords, move.Digests.ToArray(), move.HighestKey))];
        _quotas = machine.Store.Quotas.Any ? EncodeQuotas(machine.Store.Quotas) : null;
        _events = withEvents ? machine.Events!.Save(maxEventBytes) : [];
    }

    /// <summary>Builds the complete image from the parts of a head and its store, without reading any records.</summary>
    /// <exception cref="MalformedImageException">A part is malformed.</exception>
    public static ImageReader Read(IEnumerable<byte[]> parts, CachedStore store)
    {
        ArgumentNullException.ThrowIfNull(parts);
        ArgumentNullException.ThrowIfNull(store);
        var image = new ImageReader(store.Records);
        foreach (var part in parts)
        {
            if (image.IsComplete)
            {
                ReadPartAfterImage(part, image);
            }
            else
            {
                image.Read(part);
            }
        }

        return image;
    }

    /// <summary>Encodes the parts that each checkpoint writes anew. Each is valid until the next one.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Encode(ArrayBufferWriter<byte> buffer)
    {
        buffer.ResetWrittenCount();

        // First the blocks of an image without records and keys. The buffer is reused for each block.
        var blocks = new ImageWriter(_image, new BTree(), new KeyImage([], 0));
        while (blocks.TryWrite(buffer))
        {
            yield return buffer.WrittenMemory;
            buffer.ResetWrittenCount();
        }

        var part = new EncodedWriter();
        part.Byte(CountsPart);
        part.Bytes(_counts);
        yield return part.Written;
        if (_quotas is not null)
        {
            yield return _quotas;
        }

        foreach (var (id, records, digests, highestKey) in _staged)
        {
            BeginPart(part, StagedPart, id.Source.Value, id.Begin.Value);
            part.Varint((ulong)records);
            Array.ForEach(digests, part.UInt128);
            if (highestKey is not null)
            {
                part.Bytes(highestKey);
            }

            yield return part.Written;
        }
    }

    /// <summary>The parts that follow those of <see cref="Encode(ArrayBufferWriter{byte})"/>: each page of keys, and of events.</summary>
    public IReadOnlyList<HeadSection> Sections(ArrayBufferWriter<byte> buffer)
    {
        var sections = new List<HeadSection>();
        foreach (var run in _image.Keys.Runs)
        {
            sections.Add(new HeadSection(new SectionId(run.Page.Token, run.From, run.To), EncodeKeys(run, buffer)));
        }

        var part = new EncodedWriter();
        foreach (var events in _events)
        {
            sections.Add(new HeadSection(new SectionId(events.Token, 0, events.Segment.Length), EncodeEvents(events, part)));
        }

        return sections;
    }

    private static byte[] EncodeQuotas(QuotaCounts quotas)
    {
        var part = new EncodedWriter();
        part.Byte(QuotasPart);
        foreach (var count in quotas.All)
        {
            count.Write(part);
        }

        return part.ToArray();
    }

    private static IEnumerable<ReadOnlyMemory<byte>> EncodeKeys(KeyImage.Run run, ArrayBufferWriter<byte> buffer)
    {
        buffer.ResetWrittenCount();
        var part = buffer.GetMemory(ImageWriter.MaxBlockBytes)[..ImageWriter.MaxBlockBytes];
        part.Span[0] = KeysPart;
        var blocks = new KeyBlocks(new KeyImage([run], run.To - run.From));
        while (blocks.Write(part.Span, at: 1) is > 0 and var end)
        {
            yield return part[..end];
        }
    }

    private static IEnumerable<ReadOnlyMemory<byte>> EncodeEvents(SavedEvents events, EncodedWriter part)
    {
        BeginPart(part, EventsPart, events.Before.Through.Value, events.Before.Next);
        part.Bytes(events.Segment.Span);
        part.Bytes(events.LongValue.Span);
        yield return part.Written;
    }

    private static void BeginPart(EncodedWriter part, byte kind, ulong first, ulong second)
    {
        part.Clear();
        part.Byte(kind);
        part.Varint(first);
        part.Varint(second);
    }

    private static void ReadPartAfterImage(byte[] part, ImageReader image)
    {
        var machine = image.Machine;
        var reader = new EncodedReader<MalformedImageException>(part);
        var kind = reader.Byte();
        switch (kind)
        {
            case KeysPart:
                image.ReadLaterKeys(ref reader);
                break;
            case CountsPart:
                machine.Store.Counts.Read(reader.Bytes());
                break;
            case QuotasPart:
                foreach (var count in machine.Store.Quotas.All)
                {
                    count.Read(ref reader);
                }

                break;
            case EventsPart:
                ReadEvents(ref reader, machine);
                break;
            default:
                ReadStaged(ref reader, machine, kind); // This also refuses unknown kinds.
                break;
        }
    }

    private static void ReadEvents(ref EncodedReader<MalformedImageException> reader, StateMachine machine)
    {
        var before = new EventPosition(new LogIndex(reader.Varint(ulong.MaxValue)), (uint)reader.Varint(ulong.MaxValue));
        var saved = new SavedEvents(before, Segment: reader.Bytes(), LongValue: reader.Bytes());
        machine.Events ??= new EventLog(long.MaxValue, machine.LastApplied, machine.Renewal.EventsFrom);
        machine.Events.Restore(saved);
    }

    // Restores what an incoming slot move knows about the records that it has stored so far.
    private static void ReadStaged(ref EncodedReader<MalformedImageException> reader, StateMachine machine, byte kind)
    {
        var id = new MoveId(new GroupId(reader.Varint(ulong.MaxValue)), new LogIndex(reader.Varint(ulong.MaxValue)));
        var move = machine.Ownership.IncomingById.GetValueOrDefault(id);
        reader.Require(kind == StagedPart && move is not null, "a part of the head is unknown");
        move!.StagedRecords = (long)reader.Varint(long.MaxValue);
        foreach (ref var digest in move.Digests.AsSpan())
        {
            digest = reader.UInt128();
        }

        move.HighestKey = reader.Remaining > 0 ? reader.Bytes().ToArray() : null;
    }
}
