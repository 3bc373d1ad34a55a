namespace Flotilla.Wire.Peers;

/// <summary>A frame that no correct peer sends: the receiver closes the stream. Decoding throws no other exception.</summary>
public sealed class PeerFormatException : Exception
{
    /// <summary>Says what is wrong with the frame.</summary>
    public PeerFormatException(string message)
        : base(message)
    {
    }

    /// <summary>Says what is wrong with the frame, and has the exception that was thrown for it.</summary>
    public PeerFormatException(string message, Exception innerException)
        : base(message, innerException)
    {
    }
}
