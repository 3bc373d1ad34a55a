namespace Flotilla.Wire.Resp;

/// <summary>The largest commands that a client may send.</summary>
public sealed record RespLimits
{
    /// <summary>No limit for one argument may be higher: 512 MiB, as in Redis.</summary>
    public const int HighestArgumentBytes = 512 << 20;

    /// <summary>No limit for a command may be higher: 1 GiB.</summary>
    public const int HighestCommandBytes = 1 << 30;

    /// <summary>Limits for a client that has authenticated, or need not.</summary>
    public static RespLimits Authenticated { get; } = new();

    /// <summary>Limits for a client that must authenticate first. They are the same as in Redis.</summary>
    public static RespLimits Unauthenticated { get; } =
        new() { IsAuthenticated = false, MaxArguments = 10, MaxArgumentBytes = 16 << 10, MaxCommandBytes = 256 << 10 };

    /// <summary>Whether the client has authenticated. The error for a command that is too large depends on it.</summary>
    public bool IsAuthenticated { get; init; } = true;

    /// <summary>The most arguments of a command, its name included.</summary>
    public int MaxArguments { get; init => field = Check(value, int.MaxValue); } = 1 << 20;

    /// <summary>The most bytes of one argument.</summary>
    public int MaxArgumentBytes { get; init => field = Check(value, HighestArgumentBytes); } = HighestArgumentBytes;

    /// <summary>The most bytes of a command as it is sent, with the lengths of its arguments.</summary>
    public int MaxCommandBytes { get; init => field = Check(value, HighestCommandBytes); } = HighestCommandBytes;

    /// <summary>
    /// Whether an oversized command that Redis itself would accept can be skipped. If so, the reader pauses at the command
    /// (<see cref="RespReader.IsTooLong"/>) instead of reporting a protocol error, and the connection can stay open.
    /// </summary>
    public bool MayDrop { get; init; }

    private static int Check(int value, int highest)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(value, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(value, highest);
        return value;
    }
}
