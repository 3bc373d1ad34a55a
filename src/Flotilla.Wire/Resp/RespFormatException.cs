namespace Flotilla.Wire.Resp;

/// <summary>Bytes that are no reply of a Redis server. The connection can't be used any more.</summary>
public sealed class RespFormatException : Exception
{
    /// <summary>Says what is wrong with the reply.</summary>
    public RespFormatException(string message)
        : base(message)
    {
    }
}
