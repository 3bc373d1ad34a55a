using Flotilla.Primitives;

namespace Flotilla.Shards.State;

/// <summary>
/// A block does not belong to an image, or is not the next one of this image. Nothing read from the image may be used.
/// The bytes come from a newer or a broken program, or were damaged without a checksum error.
/// </summary>
public sealed class MalformedImageException : Exception, IMalformed
{
    /// <summary>Creates the exception for the block with this number, from 0.</summary>
    public MalformedImageException(string what, long block, int offset)
        : base(
            $"Block {block} of a state image is malformed at byte {offset}: {what}. "
            + "The image cannot be used; rebuild the replica from its peers.")
    {
        What = what;
        Block = block;
        Offset = offset;
    }

    /// <summary>What is wrong.</summary>
    public string What { get; }

    /// <summary>The number of the block, from 0; below 0 if unknown.</summary>
    public long Block { get; }

    /// <summary>The position in the block, in bytes.</summary>
    public int Offset { get; }

    static Exception IMalformed.At(string what, int offset) => new MalformedImageException(what, -1, offset);
}
