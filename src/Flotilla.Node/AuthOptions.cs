namespace Flotilla.Node;

/// <summary>The settings of <see cref="Access.Authorizer"/>.</summary>
/// <param name="Mode">What to do about rights.</param>
/// <param name="MaxAge">
/// The longest time for which this process may rely on rights that the cluster has not confirmed; null for ever.
/// </param>
public sealed record AuthOptions(AuthMode Mode, TimeSpan? MaxAge = null);

/// <summary>What a process does about rights (<c>--auth</c>).</summary>
public enum AuthMode
{
    /// <summary>Everybody may do everything.</summary>
    Off,

    /// <summary>Writes down what would be refused, and refuses nothing.</summary>
    Log,

    /// <summary>Refuses what nobody has allowed.</summary>
    On,
}
