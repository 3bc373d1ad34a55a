namespace Flotilla.Contracts.Security;

/// <summary>
/// The exception that is thrown when a certificate, private key or token cannot be used. The message names the file and the cause.
/// </summary>
public sealed class CredentialsException(string message, Exception? cause = null) : Exception(message, cause);
