using System.Net.Sockets;
using System.Runtime.ExceptionServices;
using Amazon.Runtime;
using Amazon.Runtime.Credentials;
using Flotilla.Server;

namespace Flotilla.Backup.Stores;

/// <summary>
/// The credentials of <c>--s3-cloud-credentials</c>. The AWS SDK chooses their source, assumes roles, and decides when to renew them.
/// This class calls the SDK before each S3 request. If the SDK fetched the credentials during the S3 request, a failure of the token
/// service (STS) would be blamed on the object store, and neither a timeout nor Ctrl-C could interrupt the wait.
/// </summary>
/// <param name="timeout">How long the source of the credentials may keep failing.</param>
/// <param name="time">The clock.</param>
/// <param name="warn">Prints a warning.</param>
internal sealed class S3CloudCredentials(TimeSpan timeout, TimeProvider time, Action<string> warn) : AWSCredentials
{
    private readonly S3Retries _tokenService = new("AWS STS", timeout, time, warn);
    private readonly S3Retries _otherSource = new("the AWS SDK", timeout, time, warn);
    private volatile ImmutableCredentials? _current;

    /// <summary>The credentials that <see cref="RefreshAsync"/> has obtained last.</summary>
    public override ImmutableCredentials GetCredentials() =>
        _current ?? throw new InvalidOperationException($"{nameof(RefreshAsync)} must be called before a request is signed.");

    /// <summary>Obtains credentials for the next request. The SDK caches them until shortly before they expire.</summary>
    /// <exception cref="StoreException">There are no credentials, they are refused, or their source has failed for too long.</exception>
    public async Task RefreshAsync(CancellationToken stop)
    {
        var source = await FindSourceAsync(stop);
        var isFirstRefresh = _current is null;
        if (isFirstRefresh)
        {
            CheckSettings(source);
        }

        _current = source switch
        {
            AssumeRoleWithWebIdentityCredentials role => await AssumeRoleAsync(role, role.RoleArn, stop),
            AssumeRoleAWSCredentials role => await AssumeRoleAsync(role, role.RoleArn, stop),
            _ => await _otherSource.SendAsync("get credentials", (_, _) => FetchAsync(source, stop), stop),
        };
    }

    private static async Task<AWSCredentials> FindSourceAsync(CancellationToken stop)
    {
        try
        {
            return await Task.Run(static () => DefaultAWSCredentialsIdentityResolver.GetCredentialsAsync(), stop).WaitAsync(stop);
        }
        catch (Exception problem) when (!stop.IsCancellationRequested) // The SDK passes on whatever its sources throw.
        {
            throw problem is AmazonClientException && WebIdentity.VariablesRefusal() is { } reason
                ? new StoreException($"{reason}, and there are no other AWS credentials", FailureKind.Usage)
                : new StoreException($"found no AWS credentials: {problem.GetBaseException().Message.TrimEnd()}");
        }
    }

    // Some of the SDK's sources block their thread, and none takes a cancellation token.
    private static Task<ImmutableCredentials> FetchAsync(AWSCredentials source, CancellationToken stop) =>
        Task.Run(source.GetCredentialsAsync, stop).WaitAsync(stop);

    // Throws the error of the token service itself, so that S3Retries can tell a refusal from an outage.
    private static async Task<ImmutableCredentials> RequestRoleAsync(AWSCredentials role, CancellationToken stop)
    {
        try
        {
            return await FetchAsync(role, stop);
        }
        catch (AmazonClientException wrapper) when (wrapper.InnerException is not null)
        {
            ExceptionDispatchInfo.Throw(CauseOf(wrapper, role));
            throw;
        }
    }

    // Unwraps the SDK's exception. A response without credentials makes the SDK throw a NullReferenceException.
    private static Exception CauseOf(Exception problem, AWSCredentials role) => problem switch
    {
        AmazonClientException { InnerException: { } inner } => CauseOf(inner, role),
        AmazonServiceException { ErrorCode: not null } error => new AmazonServiceException(
            WebIdentity.WithoutToken(error.Message, role), error.ErrorType, error.ErrorCode, error.RequestId, error.StatusCode),

        // Only the outer message names the host and the port.
        HttpRequestException { InnerException: SocketException } => new HttpRequestException(problem.Message),
        NullReferenceException => new InvalidDataException("its response has no credentials"),
        _ => problem,
    };

    private void CheckSettings(AWSCredentials source)
    {
        if (WebIdentity.TokenFileRefusal(source) is { } fileReason)
        {
            throw new StoreException(Printable.Field(fileReason), FailureKind.Usage);
        }

        // The SDK silently skips unusable variables, and on EKS it then takes the role of the node. A key in the environment is chosen
        // before web identity in any case.
        if (source is not EnvironmentVariablesAWSCredentials && WebIdentity.VariablesRefusal() is { } reason)
        {
            warn($"{reason}, so other AWS credentials are used");
        }
    }

    private async Task<ImmutableCredentials> AssumeRoleAsync(AWSCredentials role, string arn, CancellationToken stop)
    {
        try
        {
            return await _tokenService.SendAsync($"issue credentials for {arn}", (_, cancel) => RequestRoleAsync(role, cancel), stop);
        }
        catch (FileNotFoundException problem)
        {
            // Callers would take a 404 of the token service for a missing backup.
            throw new StoreException(problem.Message);
        }
    }
}
