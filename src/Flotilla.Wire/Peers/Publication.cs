namespace Flotilla.Wire.Peers;

/// <summary>What a <see cref="Publication"/> is.</summary>
public enum PublicationKind : byte
{
    /// <summary>A message.</summary>
    Message = 0,

    /// <summary>No message. Those up to its number that have not arrived will not arrive.</summary>
    Count = 1,

    /// <summary>Like <see cref="Count"/>, and the process publishes no more.</summary>
    Last = 2,

    /// <summary>Like <see cref="Count"/>, with a note for the receiver's listener: a cursor of a listing.</summary>
    Note = 3,
}

/// <summary>A message that a client has published at the sender, or only how many there were.</summary>
/// <param name="Number">How many messages the process had published by then, this one included.</param>
/// <param name="Kind">What it is.</param>
/// <param name="Channel">The channel; empty without a message.</param>
/// <param name="Message">The message.</param>
public readonly record struct Publication(
    ulong Number, PublicationKind Kind, ReadOnlyMemory<byte> Channel = default, ReadOnlyMemory<byte> Message = default)
{
    /// <summary>The approximate size in a frame, in bytes.</summary>
    public int Cost => Channel.Length + Message.Length + 32;
}
