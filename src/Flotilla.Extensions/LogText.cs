using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>Keeps the application's keys and values out of log messages above the level Debug.</summary>
internal static class LogText
{
    /// <summary>
    /// Describes a failure for the log. An outage keeps its message, which names nodes and shards. The message of any other failure may
    /// quote a key or a value, so only its error code or its type is returned.
    /// </summary>
    public static string Reason(this Exception failure) => failure switch
    {
        FlotillaException { Outcome: CallOutcome.Failed } refusal => refusal.Code,
        FlotillaException outage => outage.Message,
        _ => failure.GetType().Name,
    };
}
