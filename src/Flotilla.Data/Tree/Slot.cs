namespace Flotilla.Data.Tree;

/// <summary>
/// An entry in the slot directory of a B+tree page, which locates one record (a cell). It is unrelated to the hash slots of a cluster. From
/// its high bits down, it has the key's head (32 bits), the cell's distance from the end of the page (17 bits), and the key's length (15
/// bits).
/// </summary>
internal readonly record struct Slot
{
    /// <summary>The size of a slot in bytes.</summary>
    public const int Bytes = sizeof(ulong);

    private const int KeyLengthBits = 15;

    private readonly ulong _bits;

    private Slot(uint head, int distance, int keyLength) =>
        _bits = ((ulong)head << 32) | ((uint)distance << KeyLengthBits) | (uint)keyLength;

    /// <summary>The key's bytes after the page's shared prefix (<see cref="KeyOrder.Head"/>).</summary>
    public uint Head => (uint)(_bits >> 32);

    /// <summary>The distance from the start of the cell to the end of the page.</summary>
    public int Distance => (int)((uint)_bits >> KeyLengthBits);

    /// <summary>The length of the key in bytes.</summary>
    public int KeyLength => (int)(_bits & ((1 << KeyLengthBits) - 1));

    /// <summary>The slot of a key. <paramref name="shared"/> is the length of the page's shared prefix.</summary>
    public static Slot For(ReadOnlySpan<byte> key, int shared, int distance) => new(HeadOf(key, shared), distance, key.Length);

    /// <summary>The head of a key. <paramref name="shared"/> is the length of the page's shared prefix.</summary>
    public static uint HeadOf(ReadOnlySpan<byte> key, int shared) => (uint)(KeyOrder.Head(key, shared) >> 32);

    /// <summary>A copy of this slot for a cell that has moved within the page.</summary>
    public Slot At(int distance) => new(Head, distance, KeyLength);
}
