using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>
/// Leases, watches and retries follow the clock of the client, and not the application's <see cref="TimeProvider"/>. Tests of
/// applications often stop that one, and a lock must be renewed all the same.
/// </summary>
internal static class DatabaseClock
{
    /// <summary>The clock of a database; this machine's for a fake.</summary>
    public static TimeProvider Clock(this IFlotillaDatabase database) =>
        (database as FlotillaDatabase)?.Client.Options.TimeProvider ?? TimeProvider.System;
}
