namespace Flotilla.Node;

/// <summary>The settings of <see cref="Access.Authorizer"/>.</summary>
/// <param name="Mode">Whether permissions are ignored, only logged, or enforced.</param>
/// <param name="MaxAge">
/// How long this process may rely on permissions that the cluster has not confirmed; null for no limit.
/// </param>
public sealed record AuthOptions(AuthMode Mode, TimeSpan? MaxAge = null);

/// <summary>Whether a process enforces permissions (<c>--auth</c>).</summary>
public enum AuthMode
{
    /// <summary>Everybody may do everything.</summary>
    Off,

    /// <summary>Records in the audit log what would be refused, but allows it. Changes of users still need the admin permission.</summary>
    Log,

    /// <summary>Refuses whatever no permission allows.</summary>
    On,
}
