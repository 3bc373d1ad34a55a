namespace Flotilla.Shards.Requests;

/// <summary>What a <see cref="ResultCode"/> says about a write.</summary>
public static class ResultCodes
{
    /// <summary>Whether a write with this result has taken effect, or may have.</summary>
    public static bool MayHaveWritten(this ResultCode code) =>
        code is ResultCode.Ok or ResultCode.Indeterminate or ResultCode.SessionExpired;
}
