using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests;

/// <summary>
/// SipHash-2-4 with 128 bits of output (Aumasson and Bernstein, INDOCRYPT 2012) under a fixed key. It identifies
/// idempotency keys and the commands under them, alike on all replicas and in every release.
/// </summary>
/// <remarks>
/// By chance, one in 2^128 pairs of inputs has equal digests. The key is public, so clients can make their own keys or commands
/// collide. Such a client only gets the result of its own first command. The input is added in words of 64 bits, each length first.
/// </remarks>
internal ref struct Digest128
{
    // "flotilla idempot". It must never change, because stored digests depend on it.
    private const ulong Key0 = 0x616c6c69746f6c66;
    private const ulong Key1 = 0x746f706d65646920;

    private ulong _v0;
    private ulong _v1;
    private ulong _v2;
    private ulong _v3;
    private ulong _bytes;

    /// <summary>An empty digest.</summary>
    public Digest128(ulong key0 = Key0, ulong key1 = Key1)
    {
        _v0 = 0x736f6d6570736575 ^ key0;
        _v1 = 0x646f72616e646f6d ^ key1 ^ 0xee;
        _v2 = 0x6c7967656e657261 ^ key0;
        _v3 = 0x7465646279746573 ^ key1;
    }

    /// <summary>An empty digest with the key of all stored digests.</summary>
    public static Digest128 Begin() => new(Key0, Key1);

    /// <summary>The digest of a command without its <see cref="WriteIdentity"/>, so it is equal for all attempts.</summary>
    public static UInt128 Of(in Command command)
    {
        if (command.Kind == CommandKind.Transact)
        {
            return TransactionStep.Of(in command).Digest;
        }

        var digest = new Digest128(Key0, Key1);
        digest.Add(CommandCodec.KindOf(in command));
        digest.Add((ulong)command.TtlMs);
        digest.Add((ulong)command.Delta); // Without MaxValueBytes: another leader may set another limit.
        digest.Add(((ulong)command.Expected.SlotEpoch << 32) | command.Expected.ModeEpoch);
        digest.Add(command.Expected.Counter);
        digest.Add(command.Expected.Sub);
        digest.Add(command.Key.Span);
        digest.Add(command.Value.Span);
        return digest.Finish();
    }

    /// <summary>The name under which an idempotency key is stored: a digest of the key and of the slot of the command's own key.</summary>
    public static UInt128 OfKey(Slot slot, ReadOnlySpan<byte> key)
    {
        var digest = new Digest128(Key0, Key1);
        digest.Add(slot.Value);
        digest.Add(key);
        return digest.Finish();
    }

    /// <summary>Adds a word.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(ulong word)
    {
        _v3 ^= word;
        Round();
        Round();
        _v0 ^= word;
        _bytes += sizeof(ulong);
    }

    /// <summary>Adds the number of bytes, then the bytes, padded with zeros to a full word.</summary>
    [MethodImpl(MethodImplOptions.NoInlining | MethodImplOptions.AggressiveOptimization)] // Inlining it would stop the inlining of Round.
    public void Add(ReadOnlySpan<byte> bytes)
    {
        var digest = this; // A local copy can stay in CPU registers.
        digest.Add((ulong)bytes.Length);
        while (bytes.Length >= sizeof(ulong))
        {
            digest.Add(BinaryPrimitives.ReadUInt64LittleEndian(bytes));
            bytes = bytes[sizeof(ulong)..];
        }

        this = digest;
        if (!bytes.IsEmpty)
        {
            Span<byte> last = stackalloc byte[sizeof(ulong)];
            last.Clear();
            bytes.CopyTo(last);
            Add(BinaryPrimitives.ReadUInt64LittleEndian(last));
        }
    }

    /// <summary>The digest of all input. Its upper half is SipHash's second word.</summary>
    public UInt128 Finish()
    {
        // SipHash's finalization. The last word has the input's length in its top byte, and the constants are those of the specification.
        Add(_bytes << 56);
        _v2 ^= 0xee;
        var lower = Final();
        _v1 ^= 0xdd;
        return new UInt128(Final(), lower);
    }

    private ulong Final()
    {
        for (var i = 0; i < 4; i++)
        {
            Round();
        }

        return _v0 ^ _v1 ^ _v2 ^ _v3;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void Round()
    {
        _v0 += _v1;
        _v1 = BitOperations.RotateLeft(_v1, 13) ^ _v0;
        _v0 = BitOperations.RotateLeft(_v0, 32);
        _v2 += _v3;
        _v3 = BitOperations.RotateLeft(_v3, 16) ^ _v2;
        _v0 += _v3;
        _v3 = BitOperations.RotateLeft(_v3, 21) ^ _v0;
        _v2 += _v1;
        _v1 = BitOperations.RotateLeft(_v1, 17) ^ _v2;
        _v2 = BitOperations.RotateLeft(_v2, 32);
    }
}
